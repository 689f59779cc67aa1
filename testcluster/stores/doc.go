// Package stores starts object store servers for tests: versitygw (S3), azurite (Azure Blob
// Storage) and fake-gcs-server (Google Cloud Storage). Each runs as a process on its own port and
// ends with its test.
//
//	stores.Each(t, func(t *testing.T, s *stores.Server) {
//		b, err := drivers.Open(t.Context(), s.URL(t), blobstore.Options{})
//		…
//	})
//
// A test in a testing/synctest bubble reaches them through [Outside].
//
// The servers are not part of this module. [Install] puts pinned versions under [Dir]. It needs go,
// and npm and node for azurite. To call it:
//
//	go run ./testcluster/stores/install
//
// Start skips the test unless the server is installed and one of these variables enables it:
//
//   - WPD_TEST_FULL=1 uses the servers that are installed.
//   - WPD_TEST_STORES=required also fails the test if a server is missing.
//   - WPD_TEST_S3=minio also uses the MinIO in PATH for S3. The conformance suite and the doctor's
//     tests, which do not retry, sometimes fail on it.
//
// WPD_TEST_STORES=off starts no server.
//
// These servers are emulators, not the clouds. Only the S3 servers keep objects on disk, and
// versitygw does not sync them.
package stores
