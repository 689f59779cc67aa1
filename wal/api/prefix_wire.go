package api

// MetadataValueHeaders, in a gRPC call, asks for the final entry of a large value as it is stored: with the header that
// describes the value, and without value_bytes. The Go client sends it, because its entries expose that header.
const MetadataValueHeaders = "wpd-value-headers"
