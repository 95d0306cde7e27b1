//! Writes `proto/peer.proto`, the schema of the protocol between nodes for readers and for other languages, from the types in this
//! folder.

use std::fmt::Write as _;

use syn::{
    Attribute, Expr, Fields, GenericArgument, Item, ItemEnum, Lit, Meta, Path, PathArguments, Token, Type,
    punctuated::Punctuated,
};

const HEAD: &str = "\
// The protocol between Carillon nodes, in frames: a length as a varint, then a message.
//
// Generated from the types in proto/src/peer; a test compares both. On the first stream of a connection, the connecting node
// sends Hello, and the other one answers with Verdict. Every other stream begins with StreamHead.
syntax = \"proto3\";

package carillon.peer;

import \"google/protobuf/empty.proto\";
";

const SOURCES: [&str; 10] = [
    include_str!("hello.rs"),
    include_str!("rpc.rs"),
    include_str!("raft.rs"),
    include_str!("leases.rs"),
    include_str!("data.rs"),
    include_str!("history.rs"),
    include_str!("rosters.rs"),
    include_str!("users.rs"),
    include_str!("keys.rs"),
    include_str!("trace.rs"),
];

/// The text of `name = "text"`.
fn text(meta: &Meta) -> Option<String> {
    match &meta.require_name_value().ok()?.value {
        Expr::Lit(value) => match &value.lit {
            Lit::Str(text) => Some(text.value()),
            _ => None,
        },
        _ => None,
    }
}

/// Doc comments as comments of the schema, without links and code marks.
fn comments(attributes: &[Attribute], indent: &str) -> String {
    let mut comments = String::new();
    for line in attributes.iter().filter(|one| one.path().is_ident("doc")).filter_map(|one| text(&one.meta)) {
        let mut parts = line.split("](");
        let mut plain = parts.next().unwrap_or_default().to_owned();
        parts.for_each(|part| plain.push_str(part.split_once(')').map_or("", |(_, rest)| rest)));
        writeln!(comments, "{indent}//{}", plain.replace(['[', ']', '`'], "")).expect("a string grows");
    }
    comments
}

/// The name of a message type, without `Option` and `Vec`.
fn message_name(kind: &Type) -> String {
    let Type::Path(path) = kind else { return "google.protobuf.Empty".to_owned() };
    let last = path.path.segments.last().expect("a path has a name");
    match &last.arguments {
        PathArguments::AngleBracketed(inner) => match inner.args.first() {
            Some(GenericArgument::Type(inner)) => message_name(inner),
            _ => panic!("{} is not a message", last.ident),
        },
        _ => last.ident.to_string(),
    }
}

/// `CamelCase` as `snake_case`.
fn snake(name: &str) -> String {
    let mut text = String::new();
    for letter in name.chars() {
        if letter.is_uppercase() && !text.is_empty() {
            text.push('_');
        }
        text.extend(letter.to_lowercase());
    }
    text
}

/// Writes one field of a message or of a `oneof`, which is in one of `items`.
fn field(
    schema: &mut String,
    items: &[Item],
    name: &str,
    attributes: &[Attribute],
    kind: &Type,
    indent: &str,
) {
    let options =
        attributes.iter().find(|one| one.path().is_ident("prost")).expect("every field has its tag");
    let options = options.parse_args_with(Punctuated::<Meta, Token![,]>::parse_terminated).expect("a list");
    let option = |name: &str| options.iter().find(|one| one.path().is_ident(name));
    schema.push_str(&comments(attributes, indent));
    if let Some(path) = option("oneof").and_then(text) {
        let (module, _) = path.split_once("::").expect("a module with an enum");
        let forms = forms(items, module);
        writeln!(schema, "{indent}oneof {} {{", snake(&forms.ident.to_string())).expect("a string grows");
        for form in &forms.variants {
            let Fields::Unnamed(content) = &form.fields else { panic!("{} has no content", form.ident) };
            let name = snake(&form.ident.to_string());
            field(schema, items, &name, &form.attrs, &content.unnamed[0].ty, &format!("{indent}  "));
        }
        writeln!(schema, "{indent}}}").expect("a string grows");
        return;
    }
    let label = match () {
        () if option("repeated").is_some() => "repeated ",
        () if option("message").is_some() => "",
        // prost sends a required field also with its default value, which proto3 does only for an optional one.
        () if option("optional").or(option("required")).is_some() => "optional ",
        () => "",
    };
    let kind = match options[0].path().get_ident().expect("the type comes first").to_string() {
        word if word == "message" => message_name(kind),
        word => word,
    };
    let tag = option("tag").and_then(text).expect("every field has its tag");
    writeln!(schema, "{indent}{label}{kind} {name} = {tag};").expect("a string grows");
}

/// The only enum in a module.
fn forms<'a>(items: &'a [Item], module: &str) -> &'a ItemEnum {
    let module = items.iter().find_map(|item| match item {
        Item::Mod(found) if found.ident == module => found.content.as_ref(),
        _ => None,
    });
    let (_, items) = module.expect("the module is beside the message");
    let forms = items.iter().find_map(|item| if let Item::Enum(found) = item { Some(found) } else { None });
    forms.expect("the module has an enum")
}

/// Whether a type derives `prost::Message`, as all messages of the protocol do.
fn is_message(attributes: &[Attribute]) -> bool {
    let derived = attributes.iter().filter(|one| one.path().is_ident("derive"));
    let mut derived = derived.flat_map(|one| {
        one.parse_args_with(Punctuated::<Path, Token![,]>::parse_terminated).expect("a list of traits")
    });
    derived.any(|path| path.segments.last().is_some_and(|name| name.ident == "Message"))
}

fn schema() -> String {
    let mut schema = HEAD.to_owned();
    for source in SOURCES {
        let items = syn::parse_file(source).expect("the source compiles").items;
        for item in &items {
            let Item::Struct(message) = item else { continue };
            if !is_message(&message.attrs) {
                continue;
            }
            write!(schema, "\n{}message {} {{\n", comments(&message.attrs, ""), message.ident)
                .expect("a string grows");
            for one in &message.fields {
                let name = one.ident.as_ref().expect("messages have named fields").to_string();
                field(&mut schema, &items, &name, &one.attrs, &one.ty, "  ");
            }
            schema.push_str("}\n");
        }
    }
    schema
}

#[test]
fn what_is_written_in_the_schema_matches_the_types() {
    carillon_pages::assert_is("proto/peer.proto", &schema());
}
