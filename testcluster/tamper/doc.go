// Package tamper is a fault-injecting proxy between a client and an object store. It drops, delays,
// refuses, holds back, truncates and corrupts requests and responses, and counts what it did.
//
//	p, err := tamper.Start("127.0.0.1:9000", nil) // the server's address
//	…
//	defer p.Close()
//	lost := p.Add(tamper.Fault{Do: tamper.Drop, Kind: tamper.Create, Count: 1})
//	… // a client of p.Addr() creates an object
//	if lost.Count().Applied != 1 { … } // the object exists, and the response was lost
//
// A [Fault] selects requests and says what to do to them. The first matching Fault applies. A [Line]
// sets the latency and throughput of all requests. For example:
//
//	Fault{Do: Refuse, Status: 503, Chance: 0.5}     throttle half of all requests
//	Fault{Do: Refuse, Status: 503, Above: 3}        allow three at a time
//	Fault{Do: Refuse, Status: 403, Kind: Delete}    deny one operation
//	Fault{Do: Refuse, Status: 404, Page: "<html>"}  a proxy's own error page
//	Fault{Do: Hang}                                 never respond
//	Fault{Do: Cut}                                  the server is gone
//	Fault{Do: Late, Kind: Create, Count: 1}         apply it only when released
//	Line{Latency: 40 * time.Millisecond, Jitter: 20 * time.Millisecond}
//	Line{BytesPerSecond: 1 << 20}
//
// The proxy speaks plain HTTP/1.1 on loopback, to S3, Azure Blob Storage and Google Cloud Storage
// servers, and formats each refusal as that store would. It forwards a Host header that the client has
// signed, and replaces any other with the server's address. A request that has reached the server runs
// to completion even if the client gives up.
//
// The package does not depend on a running test.
package tamper
