//! Generates the messages and the gRPC client from the image that `buf build` has written.

fn main() -> std::io::Result<()> {
    tonic_prost_build::configure()
        .build_server(false)
        .file_descriptor_set_path("workspace.image")
        .skip_protoc_run()
        .include_file("pb.rs")
        .compile_protos::<&str>(&[], &[])
}
