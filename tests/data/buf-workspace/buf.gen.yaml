version: v2
managed:
  enabled: true
  override:
    - file_option: go_package_prefix
      value: example.com/acme/gen
  disable:
    - path: google
plugins:
  - local: [go, tool, protoc-gen-go]
    out: gen
    opt: paths=source_relative
  - local: [go, tool, protoc-gen-go-grpc]
    out: gen
    opt: paths=source_relative
  - local: node_modules/.bin/protoc-gen-es
    out: src/gen
    opt: [target=ts, import_extension=js]
  - protoc_builtin: python
    protoc_path: [python, -m, grpc_tools.protoc]
    out: python
# Only `qwer-q gen` generates proto/jobs.
inputs:
  - directory: proto/common
  - directory: proto/shop
  - directory: third_party
