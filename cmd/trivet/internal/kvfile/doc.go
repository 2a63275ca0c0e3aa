// Package kvfile reads key-value files: the output of trivet list --json, or CSV. It also exports a state as such a file.
//
// Ambiguous input is rejected with a line number and advice.
package kvfile
