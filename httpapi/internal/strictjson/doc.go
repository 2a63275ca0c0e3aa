// Package strictjson encodes and decodes the JSON of the HTTP API.
//
// Unknown or duplicate fields, fractional numbers, invalid UTF-8 and trailing data are errors that name their
// position. A field whose value is null counts as absent, except for DocumentField. The fuzz targets are in
// package request.
package strictjson
