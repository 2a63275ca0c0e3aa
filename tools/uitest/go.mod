module trivet/uitest

go 1.27.0

require (
	github.com/chromedp/chromedp v0.25.3
	github.com/stretchr/testify v1.12.1
	trivet v0.0.0
)

require (
	github.com/chromedp/cdproto v0.162.7 // indirect
	github.com/go-json-experiment/json v1.27.2 // indirect
	github.com/hanwen/go-fuse/v2 v2.12.1 // indirect
	github.com/planetscale/vtprotobuf v0.6.2 // indirect
	go.yaml.in/yaml/v3 v3.0.6 // indirect
	golang.org/x/sys v0.51.0 // indirect
	google.golang.org/protobuf v1.36.12 // indirect
)

replace trivet => ../../
