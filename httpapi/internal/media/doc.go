// Package media names the media types of the HTTP API, and negotiates that of a response.
package media
