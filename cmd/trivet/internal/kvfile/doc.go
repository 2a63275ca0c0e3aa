// Package kvfile reads keys and values in JSON Lines, such as the output of trivet list --json. It also exports a state as such a file.
//
// Ambiguous input is rejected with a line number and advice.
package kvfile
