//! The tests are one program, so that they share compiled code.

mod drawing;
mod expected;
mod garbage;
mod simulations;
