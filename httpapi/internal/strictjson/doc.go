// Package strictjson encodes and decodes the JSON of the HTTP API.
//
// Unknown or duplicate fields, null, fractional numbers, invalid UTF-8 and trailing data are errors
// that name their position. The fuzz targets are in package httpapi.
package strictjson
