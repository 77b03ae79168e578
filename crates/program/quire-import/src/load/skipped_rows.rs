//! Stops a load in which an option has skipped every row.

use anyhow::{Result, anyhow, bail};

use super::args::{LoadArgs, RowChoice};
use super::plan::Input;
use super::progress::Progress;

/// Fails if an option skips rows, and no file has a row left. Files that merely have no rows pass without such an option.
pub(super) fn check(inputs: &[Input], args: &LoadArgs) -> Result<()> {
    let option = if args.skip_footer.is_some_and(|count| count > 0) {
        "--skip-footer"
    } else if args.totals == Some(RowChoice::Skip) {
        "--totals skip"
    } else if args.empty_rows == Some(RowChoice::Skip) {
        "--empty-rows skip"
    } else {
        return Ok(());
    };
    // A file's notes tell of its empty rows, but not of the lines that the other options skip.
    let mut has_skipped = option != "--empty-rows skip";
    for input in inputs {
        let Some(text) = &input.text else { return Ok(()) };
        // The file was read without an error before, so only its first row or bad row ends this reading.
        let read = text.read(&input.source, &Progress::hidden(), &mut |_, _| Err(anyhow!("a row")), &mut |_, _, error| Err(error));
        let Ok(notes) = read else { return Ok(()) };
        has_skipped |= !notes.is_empty();
    }
    if has_skipped {
        bail!("nothing was loaded: no row is left after {option}; without that option the load reads those lines as rows, or says why not");
    }
    Ok(())
}
