// Package apitoken formats and validates API tokens and reads them from files. Its errors never
// include any part of a token.
package apitoken
