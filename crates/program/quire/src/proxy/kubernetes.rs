//! Sets the replicas of a Deployment by its scale subresource, with the service account of the pod that the proxy runs in.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use quire_pg::Scale;
use reqwest::{Certificate, Client, RequestBuilder, StatusCode};
use serde_json::{Value, json};

/// The directory where Kubernetes mounts the credentials of a pod's service account.
const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Deployments {
    client: Client,
    /// The URL of the namespace's Deployments in the Kubernetes API.
    url: String,
    by_group: HashMap<String, String>,
    /// The most replicas that a wake sets, by group.
    max_replicas: HashMap<String, usize>,
}

fn account_file(name: &str) -> anyhow::Result<String> {
    let text = std::fs::read_to_string(format!("{ACCOUNT}/{name}"));
    Ok(text.with_context(|| format!("--deployments needs a service account: cannot read {ACCOUNT}/{name}"))?.trim().to_string())
}

impl Deployments {
    pub(super) fn of_pod(by_group: HashMap<String, String>, max_replicas: HashMap<String, usize>) -> anyhow::Result<Deployments> {
        let variable = |name| std::env::var(name).with_context(|| format!("--deployments works in a pod only: {name} is not set"));
        let (host, port) = (variable("KUBERNETES_SERVICE_HOST")?, variable("KUBERNETES_SERVICE_PORT")?);
        let host = if host.contains(':') { format!("[{host}]") } else { host };
        let url = format!("https://{host}:{port}/apis/apps/v1/namespaces/{}/deployments", account_file("namespace")?);
        let mut client = Client::builder().tls_built_in_root_certs(false).no_proxy().timeout(TIMEOUT);
        for authority in Certificate::from_pem_bundle(account_file("ca.crt")?.as_bytes())? {
            client = client.add_root_certificate(authority);
        }
        Ok(Deployments { client: client.build()?, url, by_group, max_replicas })
    }

    /// Scales a group's Deployment up or to zero. Waking does not change a Deployment that has enough replicas: an autoscaler or another
    /// proxy was first.
    pub(super) async fn scale(self: Arc<Self>, group: String, to: Scale) -> anyhow::Result<()> {
        let url = format!("{}/{}/scale", self.url, self.by_group.get(&group).context("the group has no deployment")?);
        let wanted = replicas(to, self.max_replicas.get(&group).copied());
        if wanted > 0 && send(self.client.get(&url)).await?["spec"]["replicas"].as_u64().is_some_and(|replicas| replicas >= wanted) {
            return Ok(());
        }
        let patch = json!({ "spec": { "replicas": wanted } });
        send(self.client.patch(&url).header("content-type", "application/merge-patch+json").body(patch.to_string())).await.map(drop)
    }
}

/// Returns the replicas for a scaling action. A group without a known maximum gets one, which every autoscaler allows.
fn replicas(to: Scale, max: Option<usize>) -> u64 {
    match to {
        Scale::Wake(nodes) => nodes.min(max.unwrap_or(1)).max(1) as u64,
        Scale::Sleep => 0,
    }
}

async fn send(request: RequestBuilder) -> anyhow::Result<Value> {
    // The token is read for each request, since Kubernetes rotates it.
    let answer = request.bearer_auth(account_file("token")?).send().await?;
    let (status, body) = (answer.status(), answer.text().await?);
    ensure!(status == StatusCode::OK, "Kubernetes answers {status}: {body}");
    Ok(serde_json::from_str(&body)?)
}

#[cfg(test)]
mod tests {
    use super::{Scale, replicas};

    #[test]
    fn a_wake_stays_within_the_most_replicas_of_its_group() {
        assert_eq!([0, 3, 9].map(|nodes| replicas(Scale::Wake(nodes), Some(4))), [1, 3, 4]);
        assert_eq!(replicas(Scale::Wake(9), None), 1);
        assert_eq!(replicas(Scale::Sleep, Some(4)), 0);
    }
}
