//! The settings of a bucket in the environment, and S3 keys in a file that is read again while the process runs.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use object_store::CredentialProvider;
use object_store::aws::AwsCredential;
use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};

/// The age at which a request rereads the credentials file. Old keys may be revoked seconds after the file changes.
const READ_EVERY: Duration = Duration::from_secs(1);
/// The environment variables that supply AWS credentials by other means than the credentials file. They take precedence over the file.
const OTHER_CREDENTIALS: [&str; 5] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
];
/// Each variable with an encryption key, and the values of `AWS_SERVER_SIDE_ENCRYPTION` with which the S3 client uses that key.
const ENCRYPTION_KEYS: [(&str, &[&str]); 2] =
    [("AWS_SSE_KMS_KEY_ID", &["aws:kms", "aws:kms:dsse"]), ("AWS_SSE_CUSTOMER_KEY_BASE64", &["sse-c"])];
/// How the names of the variables that configure a bucket begin.
const BUCKET_VARIABLES: [&str; 5] = ["AWS_", "GOOGLE_", "AZURE_", "SERVICE_ACCOUNT", "IDENTITY_ENDPOINT"];

/// The process's non-empty environment variables. A template may leave `AWS_ACCESS_KEY_ID=` empty, which is not a key.
pub(crate) struct Environment(pub(crate) BTreeMap<String, String>);

impl Environment {
    pub(crate) fn of_process() -> Environment {
        let variables = std::env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
        Environment(variables.filter(|(_, value)| !value.is_empty()).collect())
    }

    /// Returns the environment for the bucket of a standby's primary: the bucket's variables with the prefix `PRIMARY_`, or these variables
    /// if there is none. The two are never mixed, so that the keys of one store are not sent to another.
    pub(crate) fn for_primary(self) -> Environment {
        let mut primary = BTreeMap::new();
        for (name, value) in &self.0 {
            if let Some(name) = name.strip_prefix("PRIMARY_")
                && BUCKET_VARIABLES.into_iter().any(|start| name.starts_with(start))
            {
                primary.insert(name.to_string(), value.clone());
            }
        }
        if primary.is_empty() { self } else { Environment(primary) }
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Returns the variables that are set to an encryption key with which nothing would be encrypted.
    pub(crate) fn unused_encryption_keys(&self) -> Vec<&'static str> {
        let kind = self.get("AWS_SERVER_SIDE_ENCRYPTION").unwrap_or_default();
        let unused = ENCRYPTION_KEYS.into_iter().filter(|(name, kinds)| self.get(name).is_some() && !kinds.contains(&kind));
        unused.map(|(name, _)| name).collect()
    }

    /// Configures an object store's `builder` from each environment variable that begins with `prefix` and names one of its settings.
    pub(crate) fn configure<B, K: FromStr>(&self, prefix: &str, builder: B, set: impl Fn(B, K, String) -> B) -> B {
        let variables = self.0.iter().filter(|(name, _)| name.starts_with(prefix));
        let settings = variables.filter_map(|(name, value)| Some((name.to_ascii_lowercase().parse().ok()?, value.clone())));
        settings.fold(builder, |builder, (key, value)| set(builder, key, value))
    }
}

/// One profile of a credentials file in the format of the AWS command line. If the file turns unusable, the last good keys stay in force.
#[derive(Debug)]
pub(crate) struct CredentialsFile {
    path: PathBuf,
    profile: String,
    current: Mutex<Current>,
}

#[derive(Debug)]
struct Current {
    keys: Arc<AwsCredential>,
    read_at: Instant,
    /// The error of the last read of the credentials file, so that each error is logged once.
    error: Option<String>,
}

impl CredentialsFile {
    /// Reads the file that `AWS_SHARED_CREDENTIALS_FILE` names, unless other variables name credentials.
    pub(crate) fn open(environment: &Environment) -> Result<Option<Arc<CredentialsFile>>, String> {
        let Some(path) = environment.get("AWS_SHARED_CREDENTIALS_FILE").map(PathBuf::from) else { return Ok(None) };
        if let Some(variable) = OTHER_CREDENTIALS.into_iter().find(|name| environment.get(name).is_some()) {
            tracing::warn!(variable, "AWS_SHARED_CREDENTIALS_FILE is not read, because another variable names credentials");
            return Ok(None);
        }
        let profile = environment.get("AWS_PROFILE").unwrap_or("default").to_string();
        let current = Current { keys: Arc::new(read(&path, &profile)?), read_at: clock::now(), error: None };
        Ok(Some(Arc::new(CredentialsFile { path, profile, current: Mutex::new(current) })))
    }

    /// Whether the caller is to reread the credentials file now. Other requests go on with the current keys meanwhile.
    fn claim_read(&self) -> bool {
        let mut current = self.current.lock();
        let is_due = clock::since(current.read_at) >= READ_EVERY;
        if is_due {
            current.read_at = clock::now();
        }
        is_due
    }

    fn update(&self, read: Result<AwsCredential, String>) {
        let mut current = self.current.lock();
        match &read {
            Ok(keys) if *keys != *current.keys => tracing::info!(key_id = keys.key_id, "the keys of the object store have changed"),
            Err(error) if current.error.as_ref() != Some(error) => {
                tracing::warn!(error, page = "docs/operating/s3.md", "the credentials file is unusable: the old keys stay in force");
            }
            Ok(_) | Err(_) => {}
        }
        current.error = read.map(|keys| current.keys = Arc::new(keys)).err();
    }
}

#[async_trait]
impl CredentialProvider for CredentialsFile {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        if self.claim_read() {
            let (path, profile) = (self.path.clone(), self.profile.clone());
            self.update(quire_kit::task::blocking(move || read(&path, &profile)).await);
        }
        Ok(self.current.lock().keys.clone())
    }
}

fn read(path: &Path, profile: &str) -> Result<AwsCredential, String> {
    let keys = std::fs::read_to_string(path).map_err(|error| error.to_string()).and_then(|text| keys_of_profile(&text, profile));
    keys.map_err(|error| format!("{} (AWS_SHARED_CREDENTIALS_FILE): {error}", path.display()))
}

/// Parses one profile's keys from an AWS credentials file. Errors never quote the text, which is secret.
fn keys_of_profile(text: &str, profile: &str) -> Result<AwsCredential, String> {
    let (mut section, mut values) = ("", BTreeMap::new());
    for line in text.lines().map(str::trim) {
        if let Some(name) = line.strip_prefix('[').and_then(|line| line.strip_suffix(']')) {
            section = name.trim();
        } else if let Some((name, value)) = line.split_once('=')
            && section == profile
        {
            values.insert(name.trim().to_ascii_lowercase(), value.trim());
        }
    }
    // The values go into HTTP headers.
    let optional = |name: &str| match values.get(name).filter(|value| !value.is_empty()) {
        Some(value) if !value.bytes().all(|byte| byte.is_ascii_graphic()) => Err(format!("{name} has spaces or special characters")),
        value => Ok(value.map(|value| (*value).to_string())),
    };
    let required = |name: &str| optional(name)?.ok_or_else(|| format!("the profile [{profile}] has no {name}"));
    Ok(AwsCredential {
        key_id: required("aws_access_key_id")?,
        secret_key: required("aws_secret_access_key")?,
        token: optional("aws_session_token")?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_encryption_key_is_unused_without_its_kind_of_encryption() {
        let unused = |variables: &[(&str, &str)]| {
            Environment(variables.iter().map(|&(name, value)| (name.to_string(), value.to_string())).collect()).unused_encryption_keys()
        };
        let (kind, kms, customer) = ("AWS_SERVER_SIDE_ENCRYPTION", "AWS_SSE_KMS_KEY_ID", "AWS_SSE_CUSTOMER_KEY_BASE64");
        assert_eq!(unused(&[(kms, "key")]), [kms]);
        assert_eq!(unused(&[(kind, "aws:kms"), (kms, "key"), (customer, "key")]), [customer]);
        assert!(unused(&[(kind, "sse-c"), (customer, "key")]).is_empty());
        assert!(unused(&[(kind, "AES256")]).is_empty());
    }

    #[test]
    fn a_primarys_variables_replace_all_others() {
        let mut variables = BTreeMap::new();
        for (name, value) in [("AWS_ACCESS_KEY_ID", "own"), ("AWS_ENDPOINT", "here"), ("PRIMARY_SERVICE_HOST", "of no bucket")] {
            variables.insert(name.to_string(), value.to_string());
        }
        assert_eq!(Environment(variables.clone()).for_primary().0, variables);
        variables.insert("PRIMARY_AWS_ENDPOINT".to_string(), "there".to_string());
        let primary = Environment(variables).for_primary();
        assert_eq!(primary.get("AWS_ENDPOINT"), Some("there"));
        assert_eq!(primary.get("AWS_ACCESS_KEY_ID"), None);
    }

    #[test]
    fn a_profile_has_both_keys_or_is_refused() {
        let text = "[default]\r\n# aws_access_key_id = old\naws_access_key_id = a\nAWS_SECRET_ACCESS_KEY=b=\n\
            [ temporary ]\naws_access_key_id=c\naws_secret_access_key=d\naws_session_token=e\n\
            [half]\naws_access_key_id=f\naws_secret_access_key=\n[odd]\naws_access_key_id=g\u{7}\n";
        let keys =
            |profile: &str| keys_of_profile(text, profile).map(|keys| format!("{} {} {:?}", keys.key_id, keys.secret_key, keys.token));
        assert_eq!(keys("default"), Ok("a b= None".into()));
        assert_eq!(keys("temporary"), Ok("c d Some(\"e\")".into()));
        assert_eq!(keys("half"), Err("the profile [half] has no aws_secret_access_key".into()));
        assert_eq!(keys("odd"), Err("aws_access_key_id has spaces or special characters".into()));
        assert_eq!(keys("absent"), Err("the profile [absent] has no aws_access_key_id".into()));
    }
}
