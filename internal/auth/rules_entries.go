package auth

// The rules of the calls that list what many logs have.
func init() {
	rules["console/Consumers"] = inHandler
}
