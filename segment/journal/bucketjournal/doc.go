// Package bucketjournal keeps journals in buckets, in place of the nodes' disks. It implements
// journal.Member, so the quorum and the sealer are those of any journal chain.
//
// A bucket holds these objects, where CHAIN is the chain's epoch and its writer's nonce:
//
//	member.json          the member's random id, and the cluster and bucket that it belongs to
//	open/CHAIN           the chain has slots here that are not swept
//	slots/CHAIN/N        slots 1, 2, 3 …, each with records or a fence
//	slots/CHAIN/stop     a sealer has begun
//
// The protocol rests on the conditional create:
//
//  1. The writer creates consecutive slots. It never skips one or changes its bytes, and it
//     acknowledges only those without a gap before them.
//  2. Each slot names the lowest slot that is still needed. The writer takes that number from an
//     acknowledged slot, then reads stop, and deletes below the number only if stop is absent.
//  3. A sealer creates stop, then lists the slots, and creates a fence in the first free one. The
//     writer cannot pass the fence, so the slots before it hold all that it can ever acknowledge.
//  4. The sealer's answer counts only if member.json is unchanged afterwards.
//  5. After the committed seal, a sweep deletes the slots with records. Fences and stop stay.
//
// docs/internals/model has the protocol's model, and docs/internals/format/journals.md the format.
package bucketjournal
