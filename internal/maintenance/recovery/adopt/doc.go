// Package adopt builds the metadata of a cluster's next incarnation during a recovery.
//
// It starts from a copy of the base, the best metadata that survived, and adds the chains,
// logs and topics that only the bucket knows. Every change is a command of package fsm, so
// the result passes the same checks as metadata that Raft built. Where the base and the
// bucket disagree, the bucket wins and the report lists a conflict.
//
// The method adoption.steps lists the steps, in order.
//
// A stay (offline.FoundStay) is what the bucket holds of one attachment of a log to a chain.
// It becomes an extent in the metadata.
//
// Package base chooses the base. Package cluster claims the incarnation and stores the result.
package adopt
