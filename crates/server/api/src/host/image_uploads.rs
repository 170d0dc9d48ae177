//! `/skep/v1/uploads/…`: images that `skep image send` transfers in pieces.

use std::time::Duration;

use axum::Json;
use axum::body::{Body, to_bytes};
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::IntoResponse;
use serde::Deserialize;
use skep_engine_api::{LayerPiece, MAX_LAYER_PIECE};
use skep_own_api::images::{MissingLayer, StoredImage};

use crate::ApiState;
use crate::body::read_json;
use crate::error::{ApiError, Handled};
use crate::query::QueryFields;

/// Time that a client has to send a piece. It is enough for the pieces of `skep` at 64 kbit/s.
const PIECE_LIMIT: Duration = Duration::from_secs(600);

#[derive(Deserialize)]
pub(crate) struct ImageQuery {
    /// Name of the image.
    name: String,
}

#[derive(Deserialize)]
pub(crate) struct PieceQuery {
    /// Position of the piece in the uncompressed layer, in bytes.
    offset: String,
}

/// Begins the upload of an image: returns the layers that this host lacks.
///
/// - Request: the configuration of the image as JSON
/// - Response: an array of [`MissingLayer`]
pub(crate) async fn missing(State(app): State<ApiState>, QueryFields(query): QueryFields<ImageQuery>, body: Body) -> Handled {
    let layers = app.images.missing_layers(read_json(body).await?.into(), &query.name).await?;
    let rows: Vec<_> = layers.into_iter().map(|layer| MissingLayer { diff_id: layer.diff_id, offset: layer.offset }).collect();
    Ok(Json(rows).into_response())
}

/// Stores a piece of a layer. `digest` is its `DiffID`.
///
/// - Request: up to 8 MiB of the uncompressed layer, optionally with `Content-Encoding: gzip`
/// - Response: 204
///
/// The piece is read completely first, so a lost connection blocks no later attempt.
pub(crate) async fn append(
    State(app): State<ApiState>,
    Path(diff_id): Path<String>,
    QueryFields(query): QueryFields<PieceQuery>,
    headers: HeaderMap,
    body: Body,
) -> Handled {
    let invalid = |why: String| ApiError::invalid(format!("invalid piece of layer {diff_id}: {why}"));
    let offset = query.offset.parse().map_err(|_| invalid(format!("offset {:?} is not a number of bytes", query.offset)))?;
    let is_compressed = match headers.get(header::CONTENT_ENCODING) {
        None => false,
        Some(encoding) if encoding == "gzip" => true,
        Some(other) => return Err(invalid(format!("Content-Encoding {other:?} is not supported: use gzip or none"))),
    };
    let read = tokio::time::timeout(PIECE_LIMIT, to_bytes(body, MAX_LAYER_PIECE)).await;
    let read = read.map_err(|_| invalid(format!("it was not received within {} s", PIECE_LIMIT.as_secs())))?;
    let bytes = read.map_err(|e| invalid(format!("{e} (max {MAX_LAYER_PIECE} bytes)")))?.into();
    app.images.append_layer(LayerPiece { diff_id, offset, bytes, is_compressed }).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Ends the upload of an image: verifies its layers, and gives it its name.
///
/// - Request: the configuration of the image as JSON
/// - Response: 201 with [`StoredImage`]
pub(crate) async fn complete(State(app): State<ApiState>, QueryFields(query): QueryFields<ImageQuery>, body: Body) -> Handled {
    let id = app.images.complete(read_json(body).await?.into(), &query.name).await?;
    Ok((StatusCode::CREATED, Json(StoredImage { id })).into_response())
}
