// Package sdk drives the TypeScript and Python clients from Go, for the availability matrix and for the
// fault scenarios in this package's tests, which `make sdk-check` runs.
//
// Each client has a driver among its tests. It reads one JSON [Command] per line, runs the commands
// concurrently, and writes one response per line. It exits at the end of its input.
package sdk
