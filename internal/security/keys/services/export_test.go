package services

// OpenGoogle takes the options that make the client reach a test's server.
var OpenGoogle = openGoogle
