//! Tests deployments in network namespaces, and the files of the operations manual.
fn main() {}
