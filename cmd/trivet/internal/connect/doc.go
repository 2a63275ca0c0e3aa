// Package connect connects commands to a cluster. It defines the endpoint, credential and consistency
// flags, creates clients, and turns failed requests into error messages.
package connect
