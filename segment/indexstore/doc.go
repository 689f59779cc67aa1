// Package indexstore writes and reads the indexes of cuts and seals.
//
// A small index is one object. A larger one is split as an SSTable is, into blocks that are sorted by
// log. The blocks are stored in parts, and a root says which block has which logs. There are two
// kinds of blocks, because they have different readers:
//
//   - A row block has the rows of some logs, and where those logs end. Readers, retention and
//     compaction need it for as long as the entries are kept.
//   - A state block has the producers, stream state and transactions of some logs. Only a log's next
//     writer needs it.
//
// A root may point to state parts of the root before it, so a cut writes only the states that have
// changed. Such a part can outlive the fragments that would rebuild it, and so every part is stored
// twice. The root is stored last, and the same input gives the same bytes.
package indexstore
