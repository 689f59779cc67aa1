// Package txncoordinator coordinates writes to several logs, for Kafka's producers and for atomic appends.
//
// Transactional ids are rows in the sixteen shards $transactions/NN, and the writer of a shard is the
// coordinator of its ids. A transaction has three steps:
//
//  1. Before a participant stores the first write, it joins at the coordinator. The row lists the
//     participants of recent transactions too, so a join usually stores nothing.
//  2. The coordinator stores the decision, and answers the client.
//  3. It delivers the decision to the participants, which write markers. It stores the id's next decision
//     only after that, so a row needs only one.
//
// The end of step 3 is not stored, and the beginning of a transaction only under version 1 of KIP-890.
// A new coordinator repeats step 3, and probes the participants: it asks them what is open.
// docs/internals/model/transaction.pml checks the protocol.
//
// Start with state.go, which has Kafka's states and the transitions between them. Kafka's requests go here:
//
//	FindCoordinator                        Locate          service.go
//	InitProducerId                         Init            producer.go
//	AddPartitionsToTxn, AddOffsetsToTxn    Add             participants.go
//	Produce, TxnOffsetCommit               Join            participants.go
//	Produce outside a transaction          CheckUnmarked   idempotent.go
//	EndTxn                                 End             end.go
//	DescribeTransactions                   Show            describe.go
//	ListTransactions                       ListHere        describe.go
//	WriteTxnMarkers from an operator       AbortAt         abort.go
//
// These have the work of Kafka's classes:
//
//	TransactionMetadata                    transaction.go; row.go has the part that is stored
//	TransactionStateManager                coordinator.go and table.go; package shardlog has the terms
//	TransactionMarkerChannelManager        deliver.go
//	its task that aborts on a timeout      background.go
//
// Kafka has nothing like atomic appends (append.go) and the check of their conditions (check.go), pauses of commits
// (pause.go), participants that ask for a decision (resolve.go), or aborts by a restore (restore.go).
// server.go serves gRPC clients, and calls.go other nodes.
package txncoordinator
