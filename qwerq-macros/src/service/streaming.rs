//! Recognizes a method that takes or returns a stream, as a gRPC method may.

use syn::{FnArg, ReturnType, Signature, Type, TypeParamBound};

use super::ok_type;

pub(super) const REMEDY: &str = "use one message with a `Vec`, one call for each page, or a queue \
    with `mode = \"stream\"`";

/// Returns the type of the request or reply if it is a stream.
pub(super) fn find(signature: &Signature) -> Option<Type> {
    let request = match signature.inputs.iter().nth(1) {
        Some(FnArg::Typed(argument)) => Some((*argument.ty).clone()),
        _ => None,
    };
    let reply = match &signature.output {
        ReturnType::Type(_, output) if is_stream_itself(output) => Some((**output).clone()),
        ReturnType::Type(_, output) => ok_type(output),
        ReturnType::Default => None,
    };
    [request, reply].into_iter().flatten().find(is_stream)
}

/// Returns whether `ty` is a stream, or wraps one as `Box` does.
fn is_stream(ty: &Type) -> bool {
    is_stream_itself(ty) || ok_type(ty).is_some_and(|inner| is_stream(&inner))
}

/// A message may have a name such as `LiveStream`, but it is never generic or an associated type.
fn is_stream_itself(ty: &Type) -> bool {
    match ty {
        Type::ImplTrait(ty) => ty.bounds.iter().any(is_stream_bound),
        Type::TraitObject(ty) => ty.bounds.iter().any(is_stream_bound),
        Type::Path(ty) => {
            let Some(last) = ty.path.segments.last() else { return false };
            let name = last.ident.to_string();
            let may_be_message = last.arguments.is_none() && ty.path.segments[0].ident != "Self";
            !may_be_message
                && ["Stream", "Streaming", "Receiver"].iter().any(|end| name.ends_with(end))
        }
        _ => false,
    }
}

fn is_stream_bound(bound: &TypeParamBound) -> bool {
    let TypeParamBound::Trait(bound) = bound else { return false };
    let last = bound.path.segments.last();
    last.is_some_and(|last| last.ident == "Stream" || last.ident == "TryStream")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_are_found_and_messages_with_similar_names_are_not() {
        for (request, output, expected) in [
            ("A", "Result<impl futures::Stream<Item = B>, E>", true),
            ("A", "impl Stream<Item = Result<B, E>> + Send", true),
            ("A", "BoxStream<'static, B>", true),
            ("A", "Result<Pin<Box<dyn Stream<Item = B> + Send>>, E>", true),
            ("A", "Result<Response<ReceiverStream<B>>, E>", true),
            ("A", "Result<mpsc::Receiver<B>, E>", true),
            ("A", "Result<Self::WatchStream, E>", true),
            ("Streaming<A>", "Result<B, E>", true),
            ("LiveStream", "Result<Box<video::Stream>, E>", false),
            ("A", "Result<Receiver, SendError<BoxStream<'static, B>>>", false),
        ] {
            let text = format!("async fn watch(&self, request: {request}) -> {output}");
            let signature = syn::parse_str(&text).expect("it is a signature");
            assert_eq!(find(&signature).is_some(), expected, "{text}");
        }
    }
}
