// Package certs makes and reads the certificates of a cluster: its own certificate authority (CA), and a
// folder for each member.
//
//	certs/
//	  n1/                a member's folder: all that `trivet serve --certs` needs
//	    ca.crt           the CA's certificate, for everybody
//	    ca.key           the CA's key, 0600; voters have it, replicas do not
//	    member.crt, .key by which the other members know this one; it does not expire
//	    api.crt, .key    what callers see; 90 days, made anew after 60
//	    first-token      the hash of the admin token that a new cluster begins with
//	  admin/             what a caller needs
//	    ca.crt
//	    token            the secret of that token, 0600
//	    endpoints        the URLs of the members
//
// Its rules: a key never leaves its folder, and is never in a log, an error or the replicated state. A
// file is replaced as a whole, so that a reader finds either the old one or the new one. Every error names
// the file, and what to do.
//
// Reading order: authority.go (the CA and what it signs), folder.go (a member's folder), api.go
// (certificates for callers, which renew themselves), server.go (one that follows its files),
// join.go (how a new member gets a folder), kind.go (which folder is whose),
// files.go (reading and writing files).
package certs
