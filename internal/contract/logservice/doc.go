// Package logservice has the calls at which the client, the router and the front ends meet.
package logservice
