//! `quire admin certs`: creates a certificate authority for a cluster, and signs the certificates of its nodes.
//!
//! The command never replaces a key or an authority, and writes nothing before every new certificate has been verified against `ca.crt`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, bail, ensure};
use chrono::{DateTime, Datelike, Days, NaiveDate};
use quire_kit::{clock, say};
use quire_link::{Identity, Role};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose, SanType, date_time_ymd,
};

use crate::cli::Certs;

pub(crate) mod expiry;

/// The years for which a new certificate authority is valid.
const AUTHORITY_YEARS: u64 = 10;
/// The name of the cluster if neither `--cluster` nor an existing certificate gives one.
const DEFAULT_CLUSTER: &str = "main";
const DEFAULT_NODES: [u64; 3] = [1, 2, 3];

/// The names and contents of files to write, each key before its certificate.
type NewFiles = Vec<(String, String)>;

/// Runs `quire admin certs`: signs certificates for storage nodes, page servers, compute nodes and administrators. Creates the authority if
/// the directory has none.
pub(crate) fn make(args: &Certs) -> anyhow::Result<ExitCode> {
    let dir = &args.dir;
    let now = i64::try_from(clock::wall().as_secs()).ok().and_then(|now| DateTime::from_timestamp(now, 0));
    let today = now.context("the clock is wrong")?.date_naive();
    let until = today.checked_add_days(Days::new(args.days.into())).context("--days is too much")?;
    std::fs::create_dir_all(dir).with_context(|| format!("cannot make {}", dir.display()))?;
    let existing = existing_certificates(dir)?;
    let cluster = match &args.cluster {
        Some(cluster) => cluster.clone(),
        None => cluster_of_directory(dir, &existing)?,
    };

    let mut files = NewFiles::new();
    let (issuer, authority) = authority(dir, &cluster, !existing.is_empty(), today, &mut files)?;
    let is_new_authority = !files.is_empty();
    let roles = roles_to_sign(args, &cluster, &existing);
    for role in &roles {
        let identity = Identity { cluster: cluster.clone(), role: *role };
        let mut params = params(&identity.to_string(), today, until)?;
        params.subject_alt_names = vec![SanType::URI(identity.to_string().try_into()?)];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.use_authority_key_identifier_extension = true;
        let key = key(dir, &format!("{}.key", file_stem(*role)), &mut files)?;
        let certificate = params.signed_by(&key, &issuer)?.pem();
        quire_link::verify_signed_by(certificate.as_bytes(), authority.as_bytes())
            .with_context(|| format!("ca.key and ca.crt in {} are not one authority that this command made", dir.display()))?;
        files.push((format!("{}.crt", file_stem(*role)), certificate));
    }
    for (name, text) in &files {
        write(dir, name, text)?;
    }

    let names: Vec<String> = roles.into_iter().map(file_stem).collect();
    say!("Certificates for cluster {cluster} are in {}, good until {until}: {}.", dir.display(), names.join(", "));
    if is_new_authority {
        say!("Their authority is new: nodes that have another ca.crt do not accept them.");
    }
    say!("Each node needs ca.crt and its own:\n");
    say!("    quire storage --node-id 1 --node-ca ca.crt --node-cert storage-1.crt --node-key storage-1.key …");
    say!("    quire compute --node-ca ca.crt --node-cert compute.crt --node-key compute.key …\n");
    say!("Keep this directory off the nodes: whoever has ca.key can add nodes, and you need it to renew the certificates.");
    Ok(ExitCode::SUCCESS)
}

fn file_stem(role: Role) -> String {
    match role {
        Role::Storage(node) => format!("storage-{node}"),
        Role::Pages => "pages".to_string(),
        Role::Compute => "compute".to_string(),
        Role::Admin => "admin".to_string(),
    }
}

/// Returns the role and cluster name of each certificate in the directory whose file name `quire admin certs` would have given.
fn existing_certificates(dir: &Path) -> anyhow::Result<BTreeMap<Role, Option<String>>> {
    let mut existing = BTreeMap::new();
    for entry in std::fs::read_dir(dir).with_context(|| format!("cannot read {}", dir.display()))? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        let role = match name.strip_suffix(".crt") {
            Some("pages") => Some(Role::Pages),
            Some("compute") => Some(Role::Compute),
            Some("admin") => Some(Role::Admin),
            stem => stem.and_then(|stem| stem.strip_prefix("storage-")?.parse().ok()).map(Role::Storage),
        };
        if let Some(role) = role {
            existing.insert(role, cluster_of_file(dir, &name)?);
        }
    }
    Ok(existing)
}

fn cluster_of_file(dir: &Path, name: &str) -> anyhow::Result<Option<String>> {
    Ok(read(dir, name)?.and_then(|pem| quire_link::cluster_of(pem.as_bytes())))
}

/// Returns the cluster name in the directory's certificates, or else the one in its authority, or else the default.
fn cluster_of_directory(dir: &Path, existing: &BTreeMap<Role, Option<String>>) -> anyhow::Result<String> {
    let clusters: BTreeSet<&str> = existing.values().filter_map(Option::as_deref).collect();
    match clusters.into_iter().collect::<Vec<_>>()[..] {
        [] => Ok(cluster_of_file(dir, "ca.crt")?.unwrap_or_else(|| DEFAULT_CLUSTER.to_string())),
        [cluster] => Ok(cluster.to_string()),
        ref several => bail!("{} has certificates of the clusters {}: choose one with --cluster", dir.display(), several.join(" and ")),
    }
}

/// Returns the roles that get a new certificate. If `--nodes` names only new nodes, existing certificates stay; otherwise they are renewed.
fn roles_to_sign(args: &Certs, cluster: &str, existing: &BTreeMap<Role, Option<String>>) -> BTreeSet<Role> {
    let mut roles: BTreeSet<Role> = args.nodes.iter().map(|node| Role::Storage(node.0)).collect();
    let is_missing = |role: &Role| existing.get(role).and_then(Option::as_deref) != Some(cluster);
    let only_adds = !roles.is_empty() && roles.iter().all(is_missing);
    if roles.is_empty() {
        roles.extend(existing.keys().filter(|role| matches!(role, Role::Storage(_))));
    }
    if roles.is_empty() {
        roles.extend(DEFAULT_NODES.map(Role::Storage));
    }
    roles.extend([Role::Pages, Role::Compute, Role::Admin].into_iter().filter(|role| !only_adds || is_missing(role)));
    roles
}

fn params(name: &str, from: NaiveDate, until: NaiveDate) -> anyhow::Result<CertificateParams> {
    let moment =
        |date: NaiveDate| -> anyhow::Result<_> { Ok(date_time_ymd(date.year(), date.month().try_into()?, date.day().try_into()?)) };
    let mut params = CertificateParams::new(vec![])?;
    params.distinguished_name.push(DnType::CommonName, name);
    // Valid from yesterday, because the clocks of machines differ.
    params.not_before = moment(from.pred_opt().unwrap_or(from))?;
    params.not_after = moment(until)?;
    Ok(params)
}

/// Loads or creates the directory's certificate authority, and returns it with its certificate in PEM. Every authority has the same name,
/// so its key is enough to sign with.
fn authority(
    dir: &Path,
    cluster: &str,
    has_certificates: bool,
    today: NaiveDate,
    files: &mut NewFiles,
) -> anyhow::Result<(Issuer<'static, KeyPair>, String)> {
    let certificate = read(dir, "ca.crt")?;
    match read(dir, "ca.key")? {
        Some(_) => ensure!(certificate.is_some(), "{} has ca.key and no ca.crt", dir.display()),
        None => ensure!(
            certificate.is_none() && !has_certificates,
            "{} has certificates and no ca.key: put ca.key back, or make a new authority in an empty directory",
            dir.display()
        ),
    }
    let until = today.checked_add_days(Days::new(AUTHORITY_YEARS * 365)).unwrap_or(today);
    let mut params = params("Quire nodes", today, until)?;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    // Only the default of --cluster is read from here: the name grants nothing.
    params.subject_alt_names = vec![SanType::URI(format!("quire://{cluster}/authority").try_into()?)];
    let key = key(dir, "ca.key", files)?;
    let certificate = match certificate {
        Some(certificate) => certificate,
        None => {
            let certificate = params.self_signed(&key)?.pem();
            files.push(("ca.crt".to_string(), certificate.clone()));
            certificate
        }
    };
    Ok((Issuer::new(params, key), certificate))
}

/// Loads a private key, or generates one and adds it to `files`. A renewal keeps the key, so only one file changes and a node never reads a
/// mismatched pair.
fn key(dir: &Path, name: &str, files: &mut NewFiles) -> anyhow::Result<KeyPair> {
    if let Some(pem) = read(dir, name)? {
        return KeyPair::from_pem(&pem).with_context(|| format!("{} is no key", dir.join(name).display()));
    }
    let key = KeyPair::generate()?;
    files.push((name.to_string(), key.serialize_pem()));
    Ok(key)
}

/// The text of a file, or `None` if the file does not exist.
fn read(dir: &Path, name: &str) -> anyhow::Result<Option<String>> {
    let path = dir.join(name);
    match std::fs::read_to_string(&path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        text => text.map(Some).with_context(|| format!("cannot read {}", path.display())),
    }
}

/// Replaces a file atomically, since a running node may read it at any time.
fn write(dir: &Path, name: &str, text: &str) -> anyhow::Result<()> {
    let (new, path) = (dir.join(format!(".{name}.new")), dir.join(name));
    let mode = if name.ends_with(".key") { 0o600 } else { 0o644 };
    let written = OpenOptions::new().write(true).create(true).truncate(true).mode(mode).open(&new).and_then(|mut file| {
        file.write_all(text.as_bytes())?;
        file.sync_all()
    });
    written.and_then(|()| std::fs::rename(&new, &path)).with_context(|| format!("cannot write {}", path.display()))
}
