package auth

// The rules of the routes that speak JSON Lines, and of the console's list of consumers.
func init() {
	rules["console/Consumers"] = inHandler
	rules["GET /v1/logs"] = inHandler
	rules["GET /v1/entries/{name...}"] = onLog(Read, "name")
	rules["POST /v1/entries/{name...}"] = onLog(Append, "name")
}
