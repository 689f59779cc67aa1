// Package coordinator coordinates writes to several logs, for Kafka's producers and for atomic appends.
//
// Transactional ids are rows in the sixteen shards $transactions/NN, and the writer of a shard is the
// coordinator of its ids. A transaction has three steps:
//
//  1. Before a participant stores the first write, it joins at the coordinator. The row lists the
//     participants of recent transactions too, so a join usually stores nothing.
//  2. The coordinator stores the decision, and answers the client.
//  3. It takes the decision to the participants, which write markers. It stores the id's next decision
//     only after that, so a row needs only one.
//
// The end of step 3 is not stored, and the beginning of a transaction only under version 1 of KIP-890.
// A new coordinator repeats step 3, and asks the participants what is open.
// docs/model/transaction.pml checks the protocol.
package coordinator
