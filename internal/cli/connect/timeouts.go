package connect

import "time"

// HealthTry bounds one try of a health check: a server that needs longer does not serve. It takes up to
// 3 s to find out that its bucket or its leader does not answer.
const HealthTry = 4 * time.Second
