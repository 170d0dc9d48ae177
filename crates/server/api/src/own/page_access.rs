//! Access of a team to the web page: `/skep/v1/ui/…`, and the API as browsers use it.

use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::middleware::from_fn;
use axum::response::IntoResponse;
use axum::{Extension, Json, Router};
use skep_own_api::access::{CreatedLink, LinkBody, Session};
use skep_types::control::{ControlRequest, ControlResponse};
use skep_types::page::{PageAccess, PageRequest, PageRole};

use super::request::typed;
use crate::ApiState;
use crate::body::{JsonBody, no_content};
use crate::error::{ApiError, Handled};
use crate::fields::unsigned;
use crate::server::authorize::ClientIdentity;
use crate::server::listen::serve_connection;
use crate::server::origin::ConnectionOrigin;
use crate::server::viewer;
use crate::swarm::cluster::unexpected;

/// Validity of a link for which none was requested: a working day.
const DEFAULT_LIFETIME: Duration = Duration::from_secs(8 * 3600);

/// A new link to the web page.
#[derive(Debug, Clone)]
pub struct PageLink {
    /// The link as the managers store it.
    pub access: PageAccess,
    /// Address with the key. It cannot be read again.
    pub url: skep_types::Secret,
    /// SHA-256 of the server's certificate. `None` if browsers can verify the certificate.
    pub fingerprint: Option<String>,
}

/// The session of a browser.
#[derive(Debug, Clone)]
pub struct PageUser {
    /// ID of the session. Authorization plugins see it as the user.
    pub session: String,
    /// Rights.
    pub role: PageRole,
}

/// The API for browsers, with the rights of their sessions.
#[derive(Clone)]
pub struct PageApi {
    app: ApiState,
    admin: Router,
    viewer: Router,
}

impl std::fmt::Debug for PageApi {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("PageApi")
    }
}

impl PageApi {
    /// Creates the API.
    #[must_use]
    pub fn new(app: ApiState) -> Self {
        let admin = app.router();
        Self { app, viewer: admin.clone().route_layer(from_fn(viewer::guard)), admin }
    }

    /// Serves a connection of one session until it closes.
    pub async fn serve(self, io: tokio::io::DuplexStream, user: PageUser) {
        let router = match user.role {
            PageRole::Admin => self.admin,
            PageRole::Viewer => self.viewer,
        };
        let peer = ClientIdentity {
            way: ConnectionOrigin::Page,
            user: user.session,
            method: user.role.as_str(),
            ..ClientIdentity::default()
        };
        serve_connection(io, router, self.app, peer).await;
    }
}

fn shown(access: &PageAccess) -> Session {
    Session {
        id: access.id.clone(),
        role: access.role.as_str().to_owned(),
        created_at: access.created_at.rfc3339(),
        expires_at: access.expires_at.rfc3339(),
        opened_at: access.session.as_ref().map(|session| session.opened_at.rfc3339()),
        address: access.session.as_ref().map(|session| session.address.clone()).unwrap_or_default(),
        created_by: access.creator.clone(),
    }
}

/// Creates a link to the web page.
///
/// - Request: [`LinkBody`]
/// - Response: 201 with [`CreatedLink`]
pub(crate) async fn create_link(
    State(app): State<ApiState>,
    Extension(client): Extension<ClientIdentity>,
    body: JsonBody,
) -> Handled {
    let body: LinkBody = typed(body)?;
    let role = match body.role.as_str() {
        "admin" => PageRole::Admin,
        "" | "viewer" => PageRole::Viewer,
        other => return Err(ApiError::invalid(format!("invalid Role {other:?}: must be admin or viewer"))),
    };
    let lifetime = match unsigned(body.lifetime, || "Lifetime")? {
        0 => DEFAULT_LIFETIME,
        nanoseconds => Duration::from_nanos(nanoseconds),
    };
    let link = app.cluster.page_link(role, lifetime, client.session()).await?;
    let created = CreatedLink { session: shown(&link.access), url: link.url.0.clone(), fingerprint: link.fingerprint };
    Ok((StatusCode::CREATED, Json(created)).into_response())
}

async fn request(app: &ApiState, request: PageRequest) -> Handled<Vec<PageAccess>> {
    match app.cluster.call(ControlRequest::PageAccess(request)).await? {
        ControlResponse::PageAccess(all) => Ok(all),
        other => Err(unexpected(&other)),
    }
}

/// Lists the links to the web page and their sessions.
///
/// - Response: an array of [`Session`]
pub(crate) async fn sessions(State(app): State<ApiState>) -> Handled {
    let all = request(&app, PageRequest::List).await?;
    Ok(Json(all.iter().map(shown).collect::<Vec<_>>()).into_response())
}

/// Ends a session of the web page, or removes an unused link.
///
/// - Response: 204
pub(crate) async fn remove(State(app): State<ApiState>, Path(id): Path<String>) -> Handled {
    request(&app, PageRequest::Remove { id }).await?;
    Ok(no_content())
}
