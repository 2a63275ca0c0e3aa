// Package logstream defines the format of log entries in GET /v1/log responses and in backup archives.
//
// A format never changes. A new one gets a new version number, and readers continue to support the old ones.
// TestStreamEncodingMatchesTheGoldenBytes pins the bytes.
package logstream
