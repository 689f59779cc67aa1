// Package storecall has what a store's callers and its drivers share: the request of a read, the progress of a request,
// the sizes in a listing, the errors that callers test for, and the advice about lost objects. It imports nothing of ours,
// so that filebucket below blobstore and segment above it can both use it.
//
// What a driver reports while a request runs goes to hooks in the context, as with net/http/httptrace. So the many
// stores that wrap another need not pass it on.
package storecall
