//! A hash map that is decoded and encoded again has another order, so encodings are compared without theirs.

use core::convert::Infallible;

use minicbor::encode::Write;

/// Whether two encodings consist of the same bytes, in any order.
pub(super) fn same_but_for_order(left: &[u8], right: &[u8]) -> bool {
    left == right || (left.len() == right.len() && Histogram::of(left) == Histogram::of(right))
}

/// How often each byte occurs, modulo 2³².
#[derive(PartialEq, Eq)]
pub(super) struct Histogram([u32; 256]);

impl Histogram {
    pub(super) fn of(bytes: &[u8]) -> Self {
        let mut histogram = Self::default();
        histogram.add(bytes);
        histogram
    }

    pub(super) fn add(&mut self, bytes: &[u8]) {
        for byte in bytes {
            if let Some(count) = self.0.get_mut(usize::from(*byte)) {
                *count = count.wrapping_add(1);
            }
        }
    }
}

impl Default for Histogram {
    fn default() -> Self {
        Self([0; 256])
    }
}

impl Write for Histogram {
    type Error = Infallible;

    fn write_all(&mut self, bytes: &[u8]) -> Result<(), Infallible> {
        self.add(bytes);
        Ok(())
    }
}

impl postcard::ser_flavors::Flavor for Histogram {
    type Output = Self;

    fn try_push(&mut self, byte: u8) -> postcard::Result<()> {
        self.try_extend(&[byte])
    }

    fn try_extend(&mut self, bytes: &[u8]) -> postcard::Result<()> {
        self.add(bytes);
        Ok(())
    }

    fn finalize(self) -> postcard::Result<Self> {
        Ok(self)
    }
}
