// Package visibility decides what a reader may see of a log. A node (wal/reading) and the reader without a
// node (wal/offline) each fetch batches in their own way, and ask this
// package what the batches mean. It makes no request itself.
//
// A reader takes these steps for an LSN:
//
//  1. An LSN before the log's start is trimmed: CheckKept.
//  2. An LSN in the cleaned part is read from the base, which has only committed entries: Cleaned.
//  3. Any other LSN is in an extent of the log, or in one that it shares as a fork: ExtentAt, Extents. An offline read
//     must work without metadata, so it finds the extents in the chains.
//  4. The batch is decrypted with the key and the id of the log that stored it: NeedsKey, Decrypt. That
//     authenticates its header, so it precedes showing or skipping the batch, and believing a marker.
//  5. The batch's transaction decides whether it is shown: OutcomeOf and ByMarker, or Decide for both.
//
// A reader never guesses. It reports the LSNs that it cannot read, authenticate or decide as an *api.DataLossError,
// and goes on behind them. AcceptedLosses tells which of those an operator has given up.
//
// The readers differ on purpose at an open transaction. A node waits for it or ends the read, and an offline read ends
// there: see Stable. A restore ends the transaction as the backup's coordinator had decided, or else aborts it.
package visibility
