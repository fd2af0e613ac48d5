//! What a kubelet takes from `docs/deploy/kubernetes.yaml`. This reads only the layout of that file, and fails on another one.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Context as _, Result, bail, ensure};
use xtask::workspace_root;

pub(super) const NAMESPACE: &str = "default";

pub(super) struct PodSpec(String);

impl PodSpec {
    pub(super) fn read() -> Result<Self> {
        Ok(Self(fs::read_to_string(workspace_root()?.join("docs/deploy/kubernetes.yaml"))?))
    }

    /// The file in the ConfigMap.
    pub(super) fn config(&self) -> Result<String> {
        Ok(self.block("synod.toml: |")?.join("\n"))
    }

    pub(super) fn arguments(&self) -> Result<Vec<&str>> {
        let list = self.0.lines().find_map(|line| line.trim().strip_prefix("args: [")?.strip_suffix(']'));
        Ok(list.context("the manifest has no `args`")?.split(", ").collect())
    }

    /// The variables of this pod, with their references expanded.
    pub(super) fn variables(&self, pod: &str) -> Result<BTreeMap<String, String>> {
        let mut variables = BTreeMap::<String, String>::new();
        for entry in self.block("env:")?.join(" ").split("- name: ").skip(1) {
            let (name, source) = entry.trim().split_once(' ').context("a variable has no value")?;
            let value = match source.strip_prefix("valueFrom: fieldRef: fieldPath: ") {
                Some("metadata.name") => pod,
                Some("metadata.namespace") => NAMESPACE,
                Some(field) => bail!("the field {field} is unknown"),
                None => source.strip_prefix("value: ").context("a variable has no value")?,
            };
            let expand =
                |text: String, (name, value): (&String, &String)| text.replace(&format!("$({name})"), value);
            let value = variables.iter().fold(value.trim_start_matches(">- ").to_owned(), expand);
            ensure!(!value.contains("$("), "{name} refers to a variable that isn't defined before it");
            variables.insert(name.to_owned(), value);
        }
        Ok(variables)
    }

    /// The path that a probe such as `livenessProbe` gets.
    pub(super) fn probe(&self, kind: &str) -> Result<&str> {
        let lines = self.block(&format!("{kind}:"))?;
        let path =
            lines.iter().find_map(|it| it.strip_prefix("httpGet: { path: ")?.strip_suffix(", port: http }"));
        path.with_context(|| format!("{kind} is no plain HTTP probe"))
    }

    /// The trimmed lines below this one that are indented further, without comments.
    fn block(&self, head: &str) -> Result<Vec<&str>> {
        let indent = |line: &str| line.len() - line.trim_start().len();
        let mut lines = self.0.lines().filter(|it| !it.trim().is_empty() && !it.trim().starts_with('#'));
        let outer = lines
            .find(|line| line.trim() == head)
            .with_context(|| format!("the manifest has no `{head}`"))?;
        Ok(lines.take_while(|line| indent(line) > indent(outer)).map(str::trim).collect())
    }
}
