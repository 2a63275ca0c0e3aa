// Package apijson declares the administrative documents of the HTTP API for the server, the Go
// client and the CLI. The names, order and omission of their fields are part of the API; see
// httpapi/openapi.json.
package apijson
