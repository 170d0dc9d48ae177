//! Files in the form in which dockerd 20.10 writes them.

use std::io::{Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::super::objects as requests;
use super::*;

/// Databases of a dockerd with 105 volumes and 6 networks.
const VOLUMES: &[u8] = include_bytes!("tests/volumes.db.xz");
const NETWORKS: &[u8] = include_bytes!("tests/networks.db.xz");

fn unpacked(database: &[u8]) -> Vec<u8> {
    let mut data = Vec::new();
    skep_archive::decompress(database).unwrap().read_to_end(&mut data).unwrap();
    data
}

#[test]
fn database_yields_all_volumes_and_networks() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("db");
    std::fs::write(&path, unpacked(VOLUMES)).unwrap();
    let volumes = documents(&path, "volumes").unwrap();
    assert_eq!(volumes.len(), 105);
    let found = volumes.iter().find(|(name, _)| name == "vol57").unwrap();
    assert_eq!(found.1, json!({"Name": "vol57", "Driver": "local", "Labels": {"number": "57"}, "Options": null}));
    assert!(documents(&path, "other").unwrap().is_empty());

    std::fs::write(&path, unpacked(NETWORKS)).unwrap();
    let networks = documents(&path, "libnetwork").unwrap();
    let network = |name: &str| {
        let found = networks.iter().find(|(key, value)| key.contains("/network/v1.0/network/") && value["name"] == name);
        requests::network(&objects::network(&found.unwrap().1))
    };
    let app = json!({
        "Name": "app", "Driver": "bridge", "Labels": {"a": "b"}, "Options": {"com.docker.network.driver.mtu": "1400"},
        "IPAM": {"Driver": "default", "Config": [{
            "Subnet": "10.77.5.0/24", "IPRange": "10.77.5.128/25", "Gateway": "10.77.5.1", "AuxiliaryAddresses": {"host": "10.77.5.5"},
        }]},
    });
    assert_eq!(network("app"), app);
    assert_eq!(network("auto")["IPAM"]["Config"], json!([{"Subnet": "172.18.0.0/16", "Gateway": "172.18.0.1"}]));
    assert_eq!(network("six")["IPAM"]["Config"], json!([{"Subnet": "10.88.0.0/24"}, {"Subnet": "fd00:5::/64"}]));
}

#[test]
fn damaged_database_is_an_error_or_has_fewer_entries() {
    let data = unpacked(VOLUMES);
    for length in (0..data.len()).step_by(997) {
        assert!(bolt::entries(&data[..length], "volumes").is_none_or(|found| found.len() <= 105), "{length}");
    }
    for position in (0..data.len()).step_by(61) {
        let mut data = data.clone();
        data[position] ^= 0xff;
        let _ = bolt::entries(&data, "volumes");
    }
    // A branch that leads to itself.
    let mut data = data;
    let branch = (0..data.len()).step_by(4096).find(|at| data[at + 8] == 1).expect("a branch");
    let own = u64::try_from(branch / 4096).unwrap().to_le_bytes();
    data[branch + 24..branch + 32].copy_from_slice(&own);
    assert!(bolt::entries(&data, "volumes").is_none());
}

fn digest(content: &[u8]) -> String {
    hex::encode(Sha256::digest(content))
}

/// Stores an image with one layer as Docker does. Returns its ID and the layer's archive.
fn store_image(root: &Path) -> (String, Vec<u8>) {
    let (name, content) = (b"sub/na\xffme".as_slice(), b"content".as_slice());
    let (mut archive, mut parts) = (Vec::new(), Vec::new());
    let mut segment = |bytes: &[u8]| {
        archive.extend(bytes);
        parts.push(json!({"type": 2, "payload": STANDARD.encode(bytes)}).to_string());
    };
    let mut header = tar::Header::new_ustar();
    header.as_old_mut().name[..name.len()].copy_from_slice(name);
    header.set_size(content.len() as u64);
    header.set_cksum();
    segment(header.as_bytes());
    archive.extend(content);
    // The checksum that dockerd has written for this content.
    let sum = STANDARD.encode(0x286d_82c8_6d8c_3740_u64.to_be_bytes());
    parts.push(json!({"type": 1, "name_raw": STANDARD.encode(name), "size": content.len(), "payload": sum}).to_string());
    let rest = vec![0; 512 - content.len() + 1024];
    archive.extend(&rest);
    parts.push(json!({"type": 2, "payload": STANDARD.encode(&rest)}).to_string());

    let write = |path: &str, content: &[u8]| {
        let path = root.join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, content).unwrap();
    };
    let layer = digest(&archive);
    let config = json!({"rootfs": {"diff_ids": [format!("sha256:{layer}")]}}).to_string();
    let id = format!("sha256:{}", digest(config.as_bytes()));
    write(&format!("image/overlay2/imagedb/content/sha256/{}", digest(config.as_bytes())), config.as_bytes());
    write(&format!("image/overlay2/layerdb/sha256/{layer}/cache-id"), b"cache");
    write(&format!("image/overlay2/layerdb/sha256/{layer}/tar-split.json.gz"), parts.join("\n").as_bytes());
    let tags = json!({"Repositories": {"app": {"app:1": id, "app@sha256:00": id}}}).to_string();
    write("image/overlay2/repositories.json", tags.as_bytes());
    let files = root.join("overlay2/cache/diff/sub");
    std::fs::create_dir_all(&files).unwrap();
    std::fs::write(files.join(std::ffi::OsStr::from_bytes(b"na\xffme")), content).unwrap();
    (id, archive)
}

#[test]
fn saved_image_contains_the_original_archive() {
    let dir = tempfile::tempdir().unwrap();
    let (id, layer) = store_image(dir.path());
    let images = StoppedImages { root: dir.path().to_owned() };
    assert_eq!(images.list().unwrap(), [json!({"Id": id, "RepoTags": ["app:1"]})]);
    assert!(images.problem(&id).is_none());
    let (mut saved, expected) = (Vec::new(), [(id.clone(), vec!["app:1".to_owned()])]);
    images.save(&expected, &mut saved).unwrap();
    let mut archive = tar::Archive::new(saved.as_slice());
    let files = archive.entries().unwrap().map(|entry| {
        let (mut entry, mut content) = (entry.unwrap(), Vec::new());
        entry.read_to_end(&mut content).unwrap();
        (entry.path().unwrap().display().to_string(), content)
    });
    let files: std::collections::BTreeMap<String, Vec<u8>> = files.collect();
    let manifest: Value = serde_json::from_slice(&files["manifest.json"]).unwrap();
    assert_eq!(manifest[0]["RepoTags"], json!(["app:1"]));
    assert!(files[text(&manifest[0]["Layers"][0])] == layer);

    let file = dir.path().join("overlay2/cache/diff/sub").join(std::ffi::OsStr::from_bytes(b"na\xffme"));
    std::fs::File::options().write(true).open(&file).unwrap().write_all(b"C").unwrap();
    let error = images.save(&expected, &mut Vec::new()).unwrap_err().to_string();
    assert!(error.contains("me: its content has changed"), "{error}");
    std::fs::remove_dir_all(dir.path().join("overlay2/cache")).unwrap();
    assert!(images.problem(&id).unwrap().to_string().contains("overlay2/cache/diff: No such file"));
}
