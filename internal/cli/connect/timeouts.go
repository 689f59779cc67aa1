package connect

import "time"

// WriterPatience is how long a command waits for a log's writer when it can do without the answer.
const WriterPatience = 2 * time.Second

// HealthTry bounds one try of a health check: a server that needs longer does not serve. It takes up to
// 3 s to find out that its bucket or its leader does not answer.
const HealthTry = 4 * time.Second
