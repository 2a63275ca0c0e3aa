// Package certs manages a cluster's certificate authority (CA) and its certificate directories:
//
//	certs/
//	  n1/                a member's directory, for trivet serve --certs
//	    ca.crt           the CA certificate
//	    ca.key           the CA key, mode 0600; only on voters
//	    member.crt, .key the peer certificate, which does not expire
//	    api.crt, .key    the API certificate; valid for 90 days, renewed after 60
//	    first-token      the hash of the initial admin token, until that is revoked
//	  admin/             a client's directory
//	    ca.crt
//	    token            the initial admin token, mode 0600
//	    endpoints        the members' URLs
//
// Private keys never appear in logs, errors or the replicated state. Files are replaced atomically. Errors name
// the file and, where possible, a remedy.
//
// Start with authority.go and memberdir.go. api.go renews certificates, server.go reloads them, join.go
// provisions new members, and savedca.go reads a CA and its key from a member's directory or a saved copy.
package certs
