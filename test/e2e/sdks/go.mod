module sdktests

go 1.26.0

require (
	github.com/jackc/pgx/v5 v5.5.5
	go.uber.org/goleak v1.3.0
	google.golang.org/grpc v1.85.0
	gorm.io/driver/postgres v1.5.11
	gorm.io/gorm v1.25.12
	holdfast v0.0.0
)

require (
	golang.org/x/net v0.60.0 // indirect
	golang.org/x/sys v0.48.0 // indirect
	google.golang.org/genproto/googleapis/rpc v0.0.0-20260817212433-ac3dfec99bb1 // indirect
	google.golang.org/protobuf v1.36.12 // indirect
)

require (
	github.com/jackc/pgpassfile v1.0.0 // indirect
	github.com/jackc/pgservicefile v0.0.0-20221227161230-091c0ba34f0a // indirect
	github.com/jackc/puddle/v2 v2.2.1 // indirect
	github.com/jinzhu/inflection v1.0.0 // indirect
	github.com/jinzhu/now v1.1.5 // indirect
	golang.org/x/crypto v0.57.0 // indirect
	golang.org/x/sync v0.23.0 // indirect
	golang.org/x/text v0.42.0 // indirect
	holdfast/grpcdriver v0.0.0
)

replace holdfast => ../../../sdks/go

replace holdfast/grpcdriver => ../../../sdks/go/grpcdriver

// scripts/generators/generate-go-stubs runs these. In the driver's own module, they would become dependencies of its users.
tool (
	google.golang.org/grpc/cmd/protoc-gen-go-grpc
	google.golang.org/protobuf/cmd/protoc-gen-go
)

require google.golang.org/grpc/cmd/protoc-gen-go-grpc v1.6.2 // indirect
