//! A log store from a few blocking methods.
