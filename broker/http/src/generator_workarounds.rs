//! Workarounds for client generators that mishandle parts of a valid OpenAPI document. Each one
//! substitutes an equivalent form that they accept.
//!
//! `tests/http/openapi/` runs these generators on the document.

use serde_json::{Map, Value, json};

/// Applies all workarounds. The meaning of the document does not change.
pub(crate) fn apply(document: &mut Value) {
    let Some(schemas) = document.pointer_mut("/components/schemas").and_then(Value::as_object_mut)
    else {
        return;
    };
    schemas.values_mut().for_each(leave_out_defaults);
    for (name, schema) in schemas.iter_mut() {
        add_class_title(name, schema);
    }
    name_arrays(schemas);
}

/// openapi-typescript treats a property with a default as required. All our defaults are the
/// obvious ones, so they can be left out.
fn leave_out_defaults(schema: &mut Value) {
    match schema {
        Value::Array(schemas) => schemas.iter_mut().for_each(leave_out_defaults),
        Value::Object(schema) => {
            let properties = schema.get_mut("properties").and_then(Value::as_object_mut);
            for property in
                properties.into_iter().flat_map(Map::values_mut).filter_map(Value::as_object_mut)
            {
                property.remove("default");
            }
            schema.values_mut().for_each(leave_out_defaults);
        }
        _ => {}
    }
}

/// openapi-python-client uses the same variable for a class and a property with the same name, such
/// as `Groups.groups`. A title gives the class another name.
fn add_class_title(name: &str, schema: &mut Value) {
    let has_own_name = schema
        .get("properties")
        .is_some_and(|properties| properties.get(name.to_lowercase()).is_some());
    if let Some(schema) = schema.as_object_mut().filter(|_| has_own_name) {
        schema.insert("title".to_owned(), format!("{name}Answer").into());
    }
}

/// If a body may be one item or an array, openapi-python-client writes a type check that Python
/// rejects. It does not if the array is a named schema, which it treats as an object.
fn name_arrays(schemas: &mut Map<String, Value>) {
    let mut named = Vec::new();
    for (name, schema) in schemas.iter_mut() {
        let Some(choices) = schema.get_mut("oneOf").and_then(Value::as_array_mut) else { continue };
        for choice in choices.iter_mut().filter(|choice| choice["type"] == "array") {
            let list = format!("{name}List");
            let reference = json!({"$ref": format!("#/components/schemas/{list}")});
            named.push((list, json!({"allOf": [std::mem::replace(choice, reference)]})));
        }
    }
    schemas.extend(named);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn workarounds_drop_defaults_title_classes_and_name_arrays() {
        let order = json!({"properties": {"id": {"type": "string", "default": null}}});
        let groups = json!({"properties": {"groups": {"type": "array"}}});
        let many = json!({"type": "array", "items": {"$ref": "#/components/schemas/Order"}});
        let orders = json!({"oneOf": [{"$ref": "#/components/schemas/Order"}, many]});
        let mut document = json!({"components": {"schemas": {"Order": order, "Groups": groups, "Orders": orders}}});
        apply(&mut document);
        let schemas = &document["components"]["schemas"];
        assert_eq!(schemas["Order"], json!({"properties": {"id": {"type": "string"}}}));
        assert_eq!(schemas["Groups"]["title"], "GroupsAnswer");
        assert_eq!(
            schemas["Orders"]["oneOf"][1],
            json!({"$ref": "#/components/schemas/OrdersList"})
        );
        assert_eq!(schemas["OrdersList"], json!({"allOf": [many]}));
    }
}
