//! The command lines and credentials of etcd and Kubernetes, which several tasks start.

use std::fs;
use std::path::Path;

use anyhow::Result;

/// The API server creates this file in its working directory.
pub const API_CERTIFICATE: &str = "certs/apiserver.crt";

/// For an API server whose working directory has the [credentials](write_credentials) and `signer.key`.
pub const API_SERVER_FLAGS: [&str; 7] = [
    "--bind-address=127.0.0.1",
    "--cert-dir=certs",
    "--token-auth-file=tokens.csv",
    "--authorization-mode=RBAC",
    "--service-account-signing-key-file=signer.key",
    "--service-account-issuer=test",
    "--service-cluster-ip-range=10.96.0.0/24",
];

/// Writes `tokens.csv` and `kubeconfig` for an administrator of the API server at `url`.
pub fn write_credentials(directory: &Path, url: &str, token: &str) -> Result<()> {
    fs::write(directory.join("tokens.csv"), format!("{token},admin,admin,system:masters\n"))?;
    let kubeconfig = format!(
        "apiVersion: v1\nkind: Config\ncurrent-context: test\n\
         contexts: [{{ name: test, context: {{ cluster: test, user: test }} }}]\n\
         users: [{{ name: test, user: {{ token: {token:?} }} }}]\n\
         clusters: [{{ name: test, cluster: {{ server: {url:?}, certificate-authority: {API_CERTIFICATE} }} }}]\n"
    );
    Ok(fs::write(directory.join("kubeconfig"), kubeconfig)?)
}

/// The name and the URLs of a member of etcd or synod-etcd. `members` is the value of `--initial-cluster`.
pub fn etcd_flags(name: &str, client: &str, peer: &str, members: &str) -> [String; 6] {
    [
        format!("--name={name}"),
        format!("--listen-client-urls={client}"),
        format!("--advertise-client-urls={client}"),
        format!("--listen-peer-urls={peer}"),
        format!("--initial-advertise-peer-urls={peer}"),
        format!("--initial-cluster={members}"),
    ]
}
