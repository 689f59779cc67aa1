// Package authtest tests tokens, quotas and the audit log on whole clusters, in fake time. It has only tests.
package authtest
