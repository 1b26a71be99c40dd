//! Records a release's compatibility fixtures and public interface. `scripts/release-fixtures` builds the release and
//! runs this program.

use anyhow::{Result, bail};
use rockpool_releases::fixture;
use rockpool_releases::surface::Surface;
use std::path::Path;

fn main() -> Result<()> {
    match std::env::args().skip(1).collect::<Vec<_>>().iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["data", to] => fixture::record(Path::new(to), None),
        ["data", to, part] => fixture::record(Path::new(to), Some(part)),
        ["surface", sources, to] => Surface::observe(Path::new(sources), &Surface::default())?.write(Path::new(to)),
        _ => bail!("usage: ROCKPOOL_BIN_DIR=BINARIES rockpool-releases data TO [PART] | surface SOURCES TO"),
    }
}
