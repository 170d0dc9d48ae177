//! All fuzz targets with their seeds and tokens.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde_json::json;
use skep_cli::options::{mount, port, refs, words};
use skep_cli::template::{Template, no_methods};
use skep_compose::{FileReader, LoadOptions, load};
use skep_dockerfile::{BaseImage, BuildRequest, Ignore, Platform, RunConfig};
use skep_types::host::LogOptions;
use skep_types::logs::LogMessage;
use skep_types::reference::Reference;
use skep_types::session::{AgentMessage, ManagerMessage};
use skep_types::tunnel::TunnelMessage;

use crate::{Target, copies, sockets, trees};

/// All fuzz targets.
pub const TARGETS: &[Target] = &[
    Target {
        name: "compose",
        run: compose,
        seeds: &[
            include_bytes!("../../../client/compose/tests/data/wordpress.yml"),
            include_bytes!("../../../client/compose/tests/data/wordpress-secret.yml"),
            include_bytes!("../../../client/compose/tests/data/calculator.yml"),
            b"x-a: &a {image: i}\nservices:\n  web:\n    <<: *a\n    extends: {service: b}\n    ports: ['80-81:${P:-80}-81/udp', {target: 5}]\n  b: *a\n",
            b"include: [a.yml]\nservices: {a: {image: i, profiles: [x], deploy: {mode: global-job, resources: {limits: {cpus: '0.5', memory: 1g}}}}}\n",
            b"services:\n  a:\n    image: i\n    healthcheck: {test: [CMD, x], interval: 1m30s}\n    configs: [{source: c, target: /c, mode: 0440}]\n    env_file: .env\nconfigs: {c: {file: ./c, template_driver: golang}}\n",
        ],
        words: &[
            "services:", "image: ", "deploy:", "\n  ", "\n    ", "- ", ": ", "{", "}", "[", "]", "&a ", "*a", "<<: *a", "${A:-b}", "$$",
            "extends:", "include:", "networks:", "volumes:", "!!str ", "!reset ", "|\n", ">-\n", "? ", "---\n", "...\n", "null", "~", "'", "\"",
        ],
    },
    Target {
        name: "marathon",
        run: |bytes| drop(skep_compose::marathon::convert(bytes)),
        seeds: &[
            include_bytes!("../../../client/compose/tests/data/marathon/group.json"),
            include_bytes!("../../../client/compose/tests/data/marathon/pod.json"),
            include_bytes!("../../../client/compose/tests/data/marathon/jobs.json"),
        ],
        words: &["null", "[]", "{}", "/*", "//", "../", "$PORT0", "4294967295", "R//", "P1M", "HOST", "LIKE"],
    },
    crate::entry::HTTP1,
    crate::entry::HTTP2,
    crate::entry::RESPONSE,
    crate::entry::PROXY_PROTOCOL,
    crate::entry::PATH,
    Target {
        name: "dockerfile",
        run: dockerfile,
        seeds: &[
            b"# syntax=docker/dockerfile:1\n# escape=`\nARG V=1\nFROM --platform=$BUILDPLATFORM a:$V AS b\nRUN x `\n # c\n  y\nFROM b\nCOPY --from=b --chown=1:2 a* ./\n",
            b"FROM a\nRUN --mount=type=cache,target=/c,sharing=locked --mount=type=secret,id=s,env=S --network=none [\"a\", \"\\u00e9\"]\nCOPY <<-E <<'F' /x/\n\t$A\nE\n$B\nF\n",
            b"FROM a AS x\nENV A=1 B=\"$A ${A:-b}\" C='d'\nARG D=${A%1*} E=${A//1/2}\nONBUILD RUN $D\nFROM x\nADD --checksum=sha256:0 https://a/b.git#c /d\nEXPOSE 80-82/udp $A\n",
            b"FROM scratch\nLABEL a=b c\\ d=e\nHEALTHCHECK --interval=5s CMD [\"x\"]\nSHELL [\"a\", \"-c\"]\nCMD x\nUSER a\nWORKDIR b/../c\nVOLUME [\"/a\"]\nSTOPSIGNAL RTMIN+1\n",
            b"*.md\n!a/**/b?[c-d]\n/e/\n",
        ],
        words: &[
            "FROM ", "RUN ", "COPY ", "ONBUILD ", "ENV ", "ARG ", "--from=", "--mount=", " AS ", "\n", "\\\n", "<<E", "\nE\n", "$", "${", "}", ":-", "%%",
            "//", "[\"", "\"]", "'", "\"", "\\", "`", "#", "**/", "[^", "\r\n", "scratch", "x",
        ],
    },
    Target {
        name: "interpolation",
        run: interpolation,
        seeds: &[b"$A ${B} ${C:-d} ${E-f} ${G:?h} ${I?j} ${K:+l} ${M+n}", b"${A:-${B:-${C:-d}}}", b"$$ $$$A ${TAG:-1}-${EMPTY:+x}"],
        words: &["$", "${", "}", ":-", ":?", ":+", "-", "?", "+", "$$", "TAG", "EMPTY", "_a1"],
    },
    Target {
        name: "dotenv",
        run: dotenv,
        seeds: &[b"A=1\nB='two' # c\nexport C=\"a\\n$A ${B:-x}\"\n# c\nD: e\nF\n", b"A=\"line\nline\"\nB=$(x)\n"],
        words: &["=", "\n", "export ", "'", "\"", "\\", "#", "${", "}", "$", ":-", "\r\n"],
    },
    Target {
        name: "template",
        run: template,
        seeds: &[
            b"{{.Name}}\t{{json .Labels}} {{range $i, $p := .Ports}}{{if $i}}, {{end}}{{$p.PublishedPort}}{{else}}none{{end}}",
            b"{{with .Spec}}{{printf \"%-10s|%5d\" .Name .Replicas | upper}}{{end}}{{/* c */}}{{- \"x\" -}}",
            b"{{if and (eq .A 1) (or .B (not .C)) }}{{index .Labels \"a\"}}{{else if lt 1 2}}{{len .Ports}}{{end}}{{slice .Name 0 2}}",
            b"{{$x := .A}}{{$x = 2}}{{range .Ports}}{{break}}{{continue}}{{end}}{{join (split .Name \"e\") \",\"}}{{truncate .Name 2}}",
        ],
        words: &[
            "{{", "}}", "{{-", "-}}", "|", ".", "$", ":=", "range ", "end", "if ", "else", "with ", "index ", "printf ", "json ", "\"%v\"",
            "\"", "`", "(", ")", "len ", "slice ", "eq ", "'a'", "0x1p-2", "1_0", "nil", "true", "break", "define \"x\"",
        ],
    },
    Target {
        name: "payload",
        run: payload,
        seeds: &[b"{{.Service.Name}}-{{ .Task.Slot }} {{.Node.Hostname}}", b"{{env \"A\"}} {{secret \"b\"}} {{ config \"c\" }} {{index .Service.Labels \"x\"}}"],
        words: &["{{", "}}", ".", "secret ", "config ", "env ", "\"", "index ", ".Service.Labels", ".Task.Name", "`"],
    },
    Target {
        name: "reference",
        run: reference,
        seeds: &[
            b"docker.io/library/nginx:1.27@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef",
            b"localhost:5000/a/b_c.d-e:v1",
            b"[::1]:5000/x",
        ],
        words: &["/", ":", "@", "sha256:", ".", "-", "__", "docker.io", "localhost", "[::1]", "latest"],
    },
    Target {
        name: "options",
        run: options,
        seeds: &[
            b"type=volume,src=a,dst=/b,readonly,volume-opt=o=x,\"volume-label=a,b\"",
            b"published=80-81,target=80,protocol=udp,mode=host",
            b"127.0.0.1:80-81:90-91/tcp",
            b"source=a,target=/b,uid=0,gid=0,mode=0440",
            b"name=net,alias=a,driver-opt=k=v",
            b"sh -c 'a b' \"c\\\"d\"",
        ],
        words: &["=", ",", ":", "-", "/", "\"", "'", "\\", "src", "target=", "type=bind", "65535", "nofile=1:2", "spread=node.labels.x", "gpu=2"],
    },
    crate::labels::LABELS,
    Target {
        name: "filters",
        run: filters,
        seeds: &[br#"{"name":["web"],"label":{"a=b":true,"c":false}}"#, br#"{"label!":["a"],"dangling":["1"],"until":["24h"]}"#],
        words: &["{", "}", "[", "]", ":", ",", "\"name\"", "\"label\"", "\"label!\"", "true", "false", "null", "\"a=b\""],
    },
    Target {
        name: "service",
        run: skep_api::fuzz::service,
        seeds: &[
            br#"{"Name":"web","Labels":{"a":"b"},"TaskTemplate":{"ContainerSpec":{"Image":"i","Args":["x"],"Env":["A=1"],"Mounts":[{"Type":"volume","Source":"a","Target":"/a"}],"Healthcheck":{"Test":["CMD","x"],"Interval":1000000},"Secrets":[{"SecretID":"x","SecretName":"y","File":{"Name":"z","UID":"0","GID":"0","Mode":292}}]},"Resources":{"Limits":{"NanoCPUs":1}},"RestartPolicy":{"Condition":"any","Delay":1},"Placement":{"Constraints":["node.role==manager"],"Preferences":[{"Spread":{"SpreadDescriptor":"node.labels.a"}}]},"Networks":[{"Target":"n","Aliases":["a"]}]},"Mode":{"Replicated":{"Replicas":3}},"UpdateConfig":{"Parallelism":1,"FailureAction":"rollback","MaxFailureRatio":0.1,"Order":"start-first"},"EndpointSpec":{"Mode":"vip","Ports":[{"Protocol":"tcp","TargetPort":80,"PublishedPort":80,"PublishMode":"ingress"}]}}"#,
        ],
        words: &["{", "}", "[", "]", ":", ",", "null", "-1", "0", "\"Mode\"", "\"Global\":{}", "\"Privileges\":{}", "true", "1e300", "\"\""],
    },
    Target {
        name: "log",
        run: log,
        seeds: &[b"{\"log\":\"a\\n\",\"stream\":\"stdout\",\"time\":\"2026-01-01T00:00:00.000000000Z\"}\n{\"log\":\"b\",\"stream\":\"stderr\",\"time\":\"x\"}\n{\"torn"],
        words: &["{", "}", "\n", "\"log\":", "\"stream\":\"stderr\"", "\"time\":\"\"", "\\n", "\\ud800", ","],
    },
    Target {
        name: "frames",
        run: frames,
        seeds: &[b"\x01\0\0\0\0\0\0\x05hello\x02\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\x01x", b"\x01\0\0\0\x7f\xff\xff\xffx"],
        words: &["\u{1}\0\0\0\0\0\0\u{2}", "\u{2}\0\0\0", "\0\0\0\u{1}", "\u{3}"],
    },
    Target {
        name: "archive",
        run: trees::archive,
        seeds: &[include_bytes!("../seeds/links.tar"), include_bytes!("../seeds/pax.tar"), include_bytes!("../seeds/long.tar")],
        words: &["../", "/", "outside", "up/", ".wh.", ".wh..wh..opq", "10 path=..\n", "13 size=9999\n", "\u{0}", "L", "x", "S", "2", "1", "5"],
    },
    Target {
        name: "pass",
        run: copies::pass,
        seeds: &[
            b"dir a\nsymlink l a\npipe l/x\nremove a/x\nsymlink a/x /outside/kept\npipe l/x\n",
            b"dir a\nfile a/f 20\ndata 0 0123456789abcdef\ndata 1 rest\nlink b a/f\nagain\nfile a/f 40\nhole 0\nremove a\nbyte 90 255\n",
            b"symlink l /outside\nsymlink k /outside/kept\nlink h k\npipe p\nagain\nfile h 4\ndata 0 lost\npipe k\ndir l\nremove l/kept\ncut 400\n",
        ],
        words: copies::WORDS,
    },
    Target {
        name: "backup",
        run: copies::backup,
        seeds: &[
            b"dir a\nfile a/f 20\ndata 0 0123456789abcdef\ndata 1 rest\nlink b a/f\nfile large 2000\ndata 70 0123456789abcdef\npipe p\n",
            b"symlink l /outside\nfile l/kept 4\ndata 0 lost\nsymlink m /outside/kept\nlink n m\npipe l/x\n",
            b"file f 4\ndata 0 text\nbyte 10 0 2\ncut 50 0\ndelete 1\n",
            b"file f 4\ndata 0 text\nfield Block 1\nfield Time -9223372036854775808\nfield Sizes [18446744073709551615]\nfield Checked 9223372036854775807\n",
            b"file f 4\ndata 0 text\nfield Packs {\"../x\":255}\nfield List \"00\"\nfield Size 18446744073709551615\nfield Group [\"..\"]\n",
        ],
        words: copies::WORDS,
    },
    Target {
        name: "pack",
        run: copies::pack,
        seeds: &[
            b"\x29\0\0\0\x01\0\0\x000123456789abcdef",
            b"\x04\0\0\0text\0\0\0\0",
            b"\x01\x02\x01\0\0\0\0\0\0\0f\x01\x04\0\0\0\0\0\0\0\xa4\x01\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x000123456789abcdef",
        ],
        words: &["\0", "\0\0\0\0", "\u{1}", "\u{2}", "\u{7f}\u{7f}\u{7f}\u{7f}", "..", "/"],
    },
    Target {
        name: "dns",
        run: sockets::dns,
        seeds: &[
            b"\0\x07\x01\0\0\x01\0\0\0\0\0\0\x03web\0\0\x01\0\x01",
            b"\0\x07\x01\0\0\x01\0\0\0\0\0\x01\x05_http\x04_tcp\x03web\x03net\0\0\x21\0\x01\0\0\x29\x04\xd0\0\0\0\0\0\0",
            b"\0\x07\x01\0\0\x01\0\0\0\0\0\0\x011\x010\x010\x0210\x07in-addr\x04arpa\0\0\x0c\0\x01",
            b"\0\x07\x01\0\0\x01\0\0\0\0\0\0\x03web\0\xff\xf0\0\x01",
            b"\0\x07\x81\x80\0\x01\0\x02\0\0\0\0\x01a\x04test\0\0\x10\0\x01\xc0\x0c\0\x10\0\x01\0\0\0\x05\0\x04\x03a=b\xc0\x0c\0\x02\0\x01\0\0\0\x05\0\x05\x02ns\xc0\x0e",
        ],
        words: &["\0", "\u{3}web", "\u{3}net", "\u{3}ip6\u{4}arpa", "\u{1}f", "\0\u{1c}", "\0\u{21}", "\0\u{29}", "\0\u{41}", "\0\u{1}", "?", "."],
    },
    Target {
        name: "heredoc",
        run: trees::heredoc,
        seeds: &[
            b"FROM scratch\nCOPY <<name <<'other' /dir/\ntext\nname\nmore\nother\n",
            b"FROM a\nONBUILD COPY <<-\"a b\" /x\n\ttext\na b\nADD <<../up /\n../up\n",
        ],
        words: &["COPY ", "ADD ", "<<", "<<-", "/", "..", "../", "'", "\"", "\n", "name", "$", "\u{0}", "\\"],
    },
    Target {
        name: "path",
        run: trees::path,
        seeds: &[b"a=../outside\nb=/a/x\na/kept\nb/new\n", b"loop=loop\nd=.\nd/d/../d/deep\n/loop/x\n"],
        words: &["a", "b", "=", "/", "..", "../", "outside", "\n", ".", "kept"],
    },
    Target {
        name: "message",
        run: message,
        seeds: &[
            b"\x81\xa4Data\xc4\x03abc",
            b"\x81\xa5Begin\x81\xa3ask\xc4\x10\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0",
            b"\x81\xa7Records\x91\x92\xc4\x10\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x83\xa6stderr\xc2\xa4time\xa1x\xa4line\xa1y",
            b"\xa9Heartbeat",
            b"\x81\xa8Followed\x81\xa5index\x07",
        ],
        words: &["\u{0}", "Begin", "Data", "Records", "Hello", "Statuses", "Complete", "DataPlane", "File", "Done", "End"],
    },
];

/// In-memory files: the input, and fixed contents for the files that it can refer to.
struct Memory<'a>(&'a [u8]);

impl FileReader for Memory<'_> {
    fn read(&self, path: &Path, limit: usize) -> Result<Option<Vec<u8>>, String> {
        let bytes = match path.file_name().and_then(|n| n.to_str()) {
            Some("fuzz.yml") => self.0,
            Some("a.yml") => b"services: {b: {image: i}}\n",
            Some("c" | ".env") => b"A=1\n",
            _ => return Ok(None),
        };
        Ok(Some(bytes[..bytes.len().min(limit + 1)].to_vec()))
    }
}

fn read(file: &[u8], dotenv: Option<&[u8]>) {
    let environment = [("HOME", "/home/me"), ("TAG", "1.2"), ("EMPTY", "")].map(|(k, v)| (k.to_owned(), v.to_owned()));
    let stack = |bytes: &[u8], environment: BTreeMap<String, String>| {
        let options = LoadOptions {
            files: vec!["fuzz.yml".to_owned()],
            directory: PathBuf::from("/app"),
            environment,
            dotenv: dotenv.map(|d| (".env".to_owned(), d.to_vec())),
            interpolate: true,
        };
        let project = load(&options, &Memory(bytes))?;
        let stack = project.stack("app", &Memory(bytes))?;
        Ok::<_, skep_compose::FileErrors>((project.yaml(), stack.services.iter().map(|s| s.body.clone()).collect::<Vec<_>>()))
    };
    // The printed form must describe the same stack. It contains no variables, but possibly dollar signs.
    if let Ok((printed, services)) = stack(file, environment.into())
        && dotenv.is_none()
        && !printed.contains('$')
    {
        match stack(printed.as_bytes(), BTreeMap::new()) {
            Ok((_, again)) => assert_eq!(services, again, "{printed}"),
            Err(errors) => panic!("the printed file is invalid: {errors}\n{printed}"),
        }
    }
}

fn compose(bytes: &[u8]) {
    read(bytes, None);
}

fn dockerfile(bytes: &[u8]) {
    if let Ok(ignore) = Ignore::parse(bytes) {
        let _ = ignore.ignores("a/b/x.md");
    }
    let Ok(file) = skep_dockerfile::parse(bytes) else { return };
    let platform = Platform { os: "linux".to_owned(), architecture: "amd64".to_owned(), variant: String::new() };
    let request = BuildRequest { build_platform: platform.clone(), ..BuildRequest::default() };
    let on_build = ["COPY --from=x $A /", "RUN --mount=from=tool,target=/t x"].map(str::to_owned).to_vec();
    let config = RunConfig { env: vec!["A=1".to_owned()], on_build, ..RunConfig::default() };
    let mut known = BTreeMap::new();
    while let Ok(missing) = file.bases(&request, &known)
        && !missing.is_empty()
    {
        let image = BaseImage { id: "i".to_owned(), platform: platform.clone(), config: config.clone() };
        known.extend(missing.into_iter().map(|needed| (needed.base, image.clone())));
    }
    let _ = file.check(&request, &known);
    if let Ok(graph) = file.plan(&request, &known) {
        assert!(graph.result < graph.steps.len());
        for (at, step) in graph.steps.iter().enumerate() {
            assert!(step.inputs.iter().all(|input| *input < at), "step {at} precedes its inputs");
        }
    }
}

fn interpolation(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    read(format!("services:\n  web:\n    image: i\n    labels:\n      a: {}\n", json!(text)).as_bytes(), None);
}

fn dotenv(bytes: &[u8]) {
    read(b"services: {web: {image: i, environment: {A: '$A $B $C'}}}", Some(bytes));
}

fn template(bytes: &[u8]) {
    let value = json!({
        "Name": "web", "A": 1, "B": false, "C": null, "Labels": {"a": "b"}, "Spec": {"Name": "x", "Replicas": 3},
        "Ports": [{"PublishedPort": 80}, {"PublishedPort": 81}],
    });
    if let Ok(template) = Template::parse(&String::from_utf8_lossy(bytes)) {
        let first = template.run(&value, &no_methods);
        assert_eq!(first, template.run(&value, &no_methods));
        let _ = template.run_heading(&value, &no_methods);
    }
}

fn payload(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let _ = skep_types::template::check_payload(&text);
    let _ = skep_types::template::expand(&text, &skep_types::template::TemplateContext::default());
}

fn reference(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    if let Ok(name) = Reference::parse(&text) {
        let shown = name.to_string();
        assert_eq!(Reference::parse(&shown).as_ref().map(ToString::to_string), Ok(shown.clone()), "{text:?}");
        let whole = name.with_default_tag();
        let _ = (whole.name(), whole.familiar_name(), whole.identifier().to_owned());
    }
}

fn options(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let _ = (mount::parse(&text), port::short(&text), port::service(&text));
    let _ = (refs::file("secret", &text), refs::network(&text), refs::network_of_container(&text), refs::preference(&text));
    let _ = (refs::ulimit(&text), refs::generic(&text), refs::host(&text), refs::credential_spec(&text));
    let _ = (words::split(&text), words::fields(&text), skep_units::duration::parse(&text));
    let _ = (skep_units::size::parse(&text), skep_units::parse_cpus(&text));
    let _ = (skep_cli::output::time::parse_local(&text), skep_cli::options::filters(&[text.into_owned()]));
}

fn filters(bytes: &[u8]) {
    skep_api::fuzz::filters(&String::from_utf8_lossy(bytes));
    let _ = skep_engine_api::decode_auth(&String::from_utf8_lossy(bytes));
}

fn log(bytes: &[u8]) {
    let all = LogOptions { stdout: true, stderr: true, ..LogOptions::default() };
    let records = skep_engine::logs::records(bytes, &all);
    assert!(records.len() <= bytes.iter().filter(|b| **b == b'\n').count());
}

fn frames(bytes: &[u8]) {
    if let Some(count) = skep_cli::fuzz::frames(bytes) {
        assert!(count * 8 <= bytes.len());
    }
}

fn message(bytes: &[u8]) {
    let _ = skep_msgpack::from_slice::<LogMessage>(bytes);
    let _ = skep_msgpack::from_slice::<TunnelMessage>(bytes);
    let _ = skep_msgpack::from_slice::<AgentMessage>(bytes);
    let _ = skep_msgpack::from_slice::<ManagerMessage>(bytes);
}
