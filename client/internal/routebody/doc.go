// Package routebody handles the body of a request that one pool instance forwards to another. A
// small body is buffered so that the request can be retried; any other is streamed once. Outgoing
// does the same job for the requests of a PoolTransport.
package routebody
