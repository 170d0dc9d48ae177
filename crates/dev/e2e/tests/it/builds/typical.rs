//! Dockerfiles as the documentation of languages and frameworks recommends them. The base images are small stand-ins: their tools
//! are shell scripts with the same names, which read and write the same files.

use skep_e2e::testbed::Testbed;

use super::Project;

/// Tools of the base images, with a script for each.
const TOOLS: [(&str, &str); 7] = [
    ("adduser", "for name; do :; done; echo \"$name:x:10001:10001::/:/bin/sh\" >> /etc/passwd"),
    ("node", "cat \"$1\""),
    ("npm", "test -s package.json && mkdir -p node_modules/express /root/.npm && date > /root/.npm/seen"),
    ("python", "if [ \"$1\" = -m ]; then grep -q flask \"$5\" && mkdir -p /site/flask; else cat \"$1\"; fi"),
    ("go", "if [ \"$1\" = mod ]; then test -s go.mod; else { echo '#!/bin/sh'; cat ./*.go; } > \"$3\" && chmod 755 \"$3\"; fi"),
    (
        "cargo",
        "mkdir -p target/release && { echo '#!/bin/sh'; cat src/main.rs; } > target/release/app && chmod 755 target/release/app",
    ),
    ("hugo", "mkdir -p public && cat content/*.md > public/index.html"),
];

/// Base images, with the instructions that they add to the tools.
const BASES: [(&str, &str); 7] = [
    (
        "node:20-alpine",
        "ENV NODE_VERSION=20.1.0\nRUN adduser -D node && echo node:x:10001: >> /etc/group\nENTRYPOINT [\"/bin/node\"]\nCMD [\"--version\"]",
    ),
    ("python:3.12-slim", "ENV PYTHON_VERSION=3.12.1\nCMD [\"python\"]"),
    ("golang:1.22", "ENV GOPATH=/go\nWORKDIR /go"),
    ("rust:1", "ENV CARGO_HOME=/usr/local/cargo"),
    ("hugo:latest", ""),
    ("nginx:alpine", "STOPSIGNAL SIGQUIT\nEXPOSE 80\nRUN mkdir -p /usr/share/nginx/html"),
    (
        "python:3-onbuild",
        "WORKDIR /usr/src/app\nONBUILD COPY requirements.txt ./\nONBUILD RUN python -m pip install -r requirements.txt\nONBUILD COPY . .",
    ),
];

const NODE: &str = "\
# syntax=docker/dockerfile:1
FROM node:20-alpine AS deps
WORKDIR /usr/src/app
COPY package.json yarn.lock* package-lock.json* pnpm-lock.yaml* ./
RUN --mount=type=cache,target=/root/.npm npm ci --omit=dev

FROM node:20-alpine
ENV NODE_ENV=production
WORKDIR /usr/src/app
COPY --from=deps /usr/src/app/node_modules ./node_modules
COPY --chown=node:node . .
USER node
EXPOSE 3000
CMD [\"server.js\"]
";

const PYTHON: &str = "\
# syntax=docker/dockerfile:1
ARG PYTHON_VERSION=3.12
FROM python:${PYTHON_VERSION}-slim AS base

# Keeps Python from buffering stdout and stderr.
ENV PYTHONUNBUFFERED=1
WORKDIR /app

ARG UID=10001
RUN adduser \\
    -D \\
    # No home directory is needed.
    -H \\
    -u \"${UID}\" \\
    appuser

RUN --mount=type=cache,target=/root/.cache/pip \\
    --mount=type=bind,source=requirements.txt,target=requirements.txt \\
    python -m pip install -r requirements.txt

USER appuser
COPY . .
EXPOSE 8000
CMD python app.py
";

const GO: &str = "\
FROM golang:1.22 AS build
WORKDIR /src
COPY go.mod go.su[m] ./
RUN go mod download
COPY *.go ./
RUN CGO_ENABLED=0 GOOS=linux go build -o /server

FROM busybox
COPY --from=build /server /server
USER 65532:65532
ENTRYPOINT [\"/server\"]
";

const RUST: &str = "\
FROM rust:1 AS build
WORKDIR /app
COPY Cargo.toml Cargo.lock ./
RUN mkdir src && echo 'fn main() {}' > src/main.rs && cargo build --release && rm -rf src
COPY src ./src
RUN touch src/main.rs && cargo build --release
FROM busybox
COPY --from=build /app/target/release/app /usr/local/bin/
CMD [\"app\"]
";

const SITE: &str = "\
ARG HUGO=latest
FROM hugo:${HUGO} AS site
WORKDIR /site
COPY content/ content/
RUN hugo --minify
FROM nginx:alpine
COPY --from=site /site/public /usr/share/nginx/html
CMD [\"cat\", \"/usr/share/nginx/html/index.html\"]
";

/// A Dockerfile with files for it, and the output of the image.
type Case = (&'static str, &'static str, &'static [(&'static str, &'static str)], &'static str);

const CASES: [Case; 6] = [
    (
        "node",
        NODE,
        &[
            ("package.json", "{}"),
            ("package-lock.json", "{}"),
            ("server.js", "listens\n"),
            (".dockerignore", "node_modules\nnpm-debug.log\n"),
            ("node_modules/left/index.js", "from the host"),
        ],
        "listens",
    ),
    ("python", PYTHON, &[("requirements.txt", "flask==3\n"), ("app.py", "serves\n")], "serves"),
    ("go", GO, &[("go.mod", "module x\n"), ("main.go", "echo compiled\n"), ("main_test.md", "")], "compiled"),
    ("rust", RUST, &[("Cargo.toml", "[package]\n"), ("Cargo.lock", ""), ("src/main.rs", "echo rusty\n")], "rusty"),
    ("site", SITE, &[("content/a.md", "first\n"), ("content/b.md", "second\n"), ("drafts/c.md", "no\n")], "first\nsecond"),
    (
        "onbuild",
        "FROM python:3-onbuild\nCMD [\"python\", \"./main.py\"]\n",
        &[("requirements.txt", "flask\n"), ("main.py", "triggered\n")],
        "triggered",
    ),
];

pub(super) fn dockerfiles(bed: &Testbed) {
    let tools = Project::new(bed, "tools", &[]);
    for (name, script) in TOOLS {
        tools.write(&format!("bin/{name}"), &format!("#!/bin/sh -e\n{script}\n"));
    }
    for (name, instructions) in BASES {
        tools.build(&format!("FROM busybox\nCOPY --chmod=755 bin/ /bin/\n{instructions}\n"), &format!("-q -t {name}")).ok();
    }
    for (name, dockerfile, files, output) in CASES {
        let project = Project::new(bed, &format!("typical-{name}"), files);
        let image = format!("typical-{name}");
        assert_ne!(project.ran(dockerfile, &format!("-t {image}")).len(), 0, "{name}");
        assert_eq!(bed.d("manager", &format!("run --rm {image}")).ok(), output.trim_end(), "{name}");
        assert_eq!(project.ran(dockerfile, &format!("-t {image}")), Vec::<String>::new(), "{name}: nothing has changed");
    }
    let left = bed.docker("manager", &["run", "--rm", "--entrypoint", "ls", "typical-node", "node_modules"]);
    assert_eq!(left.ok(), "express", "ignored files of the host are not in the image");
}
