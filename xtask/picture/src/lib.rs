#![doc = include_str!("../README.md")]

mod align;
mod brief;
mod clients;
mod flights;
mod page;
mod processes;
mod read;
mod run;
mod spans;
mod steps;
#[cfg(feature = "svg")]
mod svg;
mod words;

pub use page::{Look, data, page};
pub use processes::{processes, processes_in};
pub use read::{PictureError, read_file, read_lines};
pub use run::{
    Arrow, DiskWrite, Fate, Kind, Lane, LaneKind, Lasting, Loss, Operation, Run, Span, Step, WriteEnd,
};
#[cfg(feature = "svg")]
pub use svg::{Frame, svg};
pub use words::{checked_story, unchecked_story};
