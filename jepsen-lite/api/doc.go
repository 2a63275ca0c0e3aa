// Package api sends HTTP requests to members, one at a time per connection, and classifies each
// outcome. It avoids http.Client, which pools connections, retries some requests and hides whether
// any byte was sent.
//
// Requests are never retried. An unproven outcome is Info: a timeout, a connection that failed
// after a write, or an unexpected status.
//
// Start with caller.go, then conn.go, calls.go and stream.go.
package api
