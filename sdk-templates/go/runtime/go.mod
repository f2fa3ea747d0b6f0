module github.com/jonas/qwer-q/sdk-templates/go/runtime

go 1.27

require (
	go.uber.org/goleak v1.3.0
	google.golang.org/protobuf v1.36.12
)
