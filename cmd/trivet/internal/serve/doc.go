// Package serve implements trivet serve, which runs one cluster member.
//
// Start with serveflags.go (flags), serveconfig.go (configuration) and serve.go (startup and shutdown).
package serve
