// This file hides the directory from `go ./...`, because some npm packages contain Go code.
module trivet/sdk
