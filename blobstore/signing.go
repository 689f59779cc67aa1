package blobstore

// HashesPayloads reports whether the SDK hashed the body of the last large create to sign it. That of S3 does so without TLS,
// unless the bucket's URL has unsigned_payload=true and the store confirms checksums.
func (b *Bucket) HashesPayloads() bool {
	raw := b.raw
	if p, is := raw.(prefixed); is {
		raw = p.Raw
	}
	s, ok := raw.(interface{ HashedLastPayload() bool })
	return ok && s.HashedLastPayload()
}
