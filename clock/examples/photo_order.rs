//! Sorts photos from devices that come and go, and whose clocks are wrong.
//!
//! No server assigns ids to the devices. A new device forks from any other one, and an old one joins back. Each photo
//! stores the history of the device that took it, which needs only a few bytes. Comparing histories tells which photo
//! is older, whatever the dates in the files say.
//!
//! `cargo run -p synod-clock --example photo_order`

use std::collections::BTreeMap;

use synod_clock::Causality;
use synod_clock::itc::{History, Stamp};

/// One version of a photo.
#[derive(Clone)]
struct Photo {
    name: &'static str,
    /// The date of the device's clock, which may be wrong.
    date: &'static str,
    history: History,
}

struct Device {
    name: &'static str,
    stamp: Stamp,
    album: BTreeMap<&'static str, Photo>,
}

type Outcome<T> = Result<T, Box<dyn std::error::Error>>;

impl Device {
    fn first(name: &'static str) -> Self {
        Self { name, stamp: Stamp::seed(), album: BTreeMap::new() }
    }

    /// Sets up another device with the same album.
    fn fork(&mut self, name: &'static str) -> Outcome<Self> {
        let device = Self { name, stamp: self.stamp.fork()?, album: self.album.clone() };
        println!("{name} is set up from {}: {}", self.name, device.stamp);
        Ok(device)
    }

    fn take(&mut self, name: &'static str, date: &'static str) -> Outcome<()> {
        let history = self.stamp.send()?;
        println!("{} takes {name}: {} bytes of history", self.name, history.encode().len());
        self.album.insert(name, Photo { name, date, history });
        Ok(())
    }

    /// Copies missing photos and newer versions from the other device. Concurrent versions are only reported.
    fn sync_from(&mut self, other: &Self) {
        self.stamp.merge(other.stamp.peek());
        for theirs in other.album.values() {
            match self.album.get(theirs.name).map(|own| own.history.compare(&theirs.history)) {
                None | Some(Causality::Before) => drop(self.album.insert(theirs.name, theirs.clone())),
                Some(Causality::Equal | Causality::After) => {}
                Some(Causality::Concurrent) => println!("{}: two versions of {}", self.name, theirs.name),
            }
        }
    }

    /// Copies all photos to the heir, and gives the device's part of the interval back.
    fn retire_into(self, heir: &mut Self) -> Outcome<()> {
        heir.sync_from(&self);
        heir.stamp.join(self.stamp)?;
        println!("{} retires; {} is {} now", self.name, heir.name, heir.stamp);
        Ok(())
    }
}

/// Sorts the photos, oldest first. Concurrent ones are in the same layer.
fn layers(album: &BTreeMap<&'static str, Photo>) -> Vec<Vec<Photo>> {
    let mut left: Vec<Photo> = album.values().cloned().collect();
    let mut layers = Vec::new();
    while !left.is_empty() {
        let is_oldest = |photo: &Photo| {
            !left.iter().any(|other| other.history.compare(&photo.history) == Causality::Before)
        };
        let (oldest, rest) = left.iter().cloned().partition(is_oldest);
        layers.push(oldest);
        left = rest;
    }
    layers
}

fn main() -> Outcome<()> {
    let mut phone = Device::first("phone");
    phone.take("birthday", "2026-03-01")?;
    let mut camera = phone.fork("camera")?;
    camera.take("beach", "1970-01-01")?; // its battery had been empty
    phone.take("cake", "2026-03-02")?;
    let mut tablet = camera.fork("tablet")?;
    tablet.take("sunset", "2031-12-24")?;

    println!("the phone copies the tablet's photos and then takes another one");
    phone.sync_from(&tablet);
    phone.take("goodbye", "2026-03-09")?;
    camera.retire_into(&mut phone)?;
    tablet.retire_into(&mut phone)?;
    phone.take("home", "2026-03-10")?;
    println!("phone is {} now", phone.stamp);

    println!("photos by causality, oldest first:");
    let layers = layers(&phone.album);
    for layer in &layers {
        let names: Vec<String> =
            layer.iter().map(|photo| format!("{} (dated {})", photo.name, photo.date)).collect();
        println!("  {}", names.join(", concurrent with "));
    }
    let names = layers.iter().map(|layer| layer.iter().map(|photo| photo.name).collect::<Vec<_>>());
    assert!(names.eq([
        vec!["birthday"],
        vec!["beach", "cake"],
        vec!["sunset"],
        vec!["goodbye"],
        vec!["home"]
    ]));
    assert_eq!(phone.stamp.to_string(), "(1, 3)", "a single device has the simplest stamp");
    Ok(())
}

#[test]
fn clock_example_photos() -> Outcome<()> {
    main()
}
