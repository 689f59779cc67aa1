// Package fragment encodes and decodes wpd's storage format: batches, and the
// objects that hold them. It uses no files, network, clock or goroutines.
//
// A producer builds a Batch once (BatchBuilder). Its bytes reach the reader
// unchanged, except for the fields that the node stamps (Batch.Stamp). An encrypted
// log stores a copy that an Encrypter makes, and a Decrypter undoes that. A Kafka
// producer's record batch becomes a Batch as it is (KafkaBuilder). An Object is
// what the bucket stores under one key. It is either a fragment with slices of many
// logs (Builder), or an opening, gap, seal or index (Encode).
//
// Decoders check every length against the remaining input and against its limit
// before they allocate. Damage is a *CorruptError that gives the position. A newer
// format is a *VersionError. No input causes a panic. Decode verifies checksums that
// cover every byte of an object, and a batch fetched alone has two of its own.
//
// The byte tables are in docs/internals/format.md.
package fragment
