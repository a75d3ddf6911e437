//! The result of measuring a region's load. It never becomes a verdict.

use std::time::Duration;

use pointsman_base::RegionId;

/// One measurement of a region's load.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Reading {
    /// The load, in the unit of the region's capacity.
    pub value: f64,
    /// How long ago it was measured.
    pub age: Duration,
}

impl Reading {
    /// Validates the reading.
    ///
    /// # Errors
    /// The value is negative, too large or NaN.
    pub fn checked(self) -> Result<Self, String> {
        // The upper limit keeps sums of loads finite.
        if !(0.0..=1e15).contains(&self.value) {
            return Err(format!(
                "{} is not a load: it must be a number from 0 to 1e15",
                self.value
            ));
        }

        // The range includes -0.0, which `abs` turns into 0.0.
        Ok(Self {
            value: self.value.abs(),
            ..self
        })
    }
}

/// A region's load, from a query or a report.
#[derive(Clone, PartialEq, Debug)]
pub struct LoadSample {
    /// The region.
    pub region: RegionId,
    /// The load, or why there is no measurement.
    pub result: Result<Reading, String>,
}
