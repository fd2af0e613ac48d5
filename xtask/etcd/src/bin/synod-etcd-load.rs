//! Runs the job that its argument describes in JSON, and prints each report as a line of JSON.

use anyhow::{Context as _, Result};

fn main() -> Result<()> {
    let job =
        std::env::args().nth(1).context("expected a job; `cargo xtask etcd bench` runs this program")?;
    synod_etcd_check::load::run(&serde_json::from_str(&job)?, &mut |report| {
        println!("{}", serde_json::to_string(&report)?);
        Ok(())
    })
}
