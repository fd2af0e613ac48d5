//! Tests the manual against the program.
//!
//! Each page of procedures has one test. The test takes the commands and the expected messages from the page, and runs the commands against nodes on
//! loopback. It fails if the page has a command that it has neither run nor listed with a reason. [`site`] says how placeholders are replaced.

mod backups;
mod groups;
mod operations;
mod page;
mod reference;
mod site;
