//! EXPLAIN's structured formats: serializes a tree of named values as JSON, YAML or XML.

use quire_error::sqlstate;
use quire_types::SqlType;

use crate::SqlError;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Format {
    #[default]
    Text,
    Json,
    Yaml,
    Xml,
}

pub(crate) enum Value {
    Text(String),
    Number(String),
    Texts(Vec<String>),
    Nodes(Vec<Node>),
}

pub(crate) type Node = Vec<(&'static str, Value)>;

pub(crate) fn count(number: impl ToString) -> Value {
    Value::Number(number.to_string())
}

pub(super) fn decimal(number: f64, digits: usize) -> Value {
    Value::Number(format!("{number:.digits$}"))
}

impl Format {
    /// Parses the value of EXPLAIN's FORMAT option. Fails with 22023 for a format that PostgreSQL does not have.
    pub(crate) fn named(name: &str) -> Result<Format, SqlError> {
        match name.to_lowercase().as_str() {
            "text" => Ok(Format::Text),
            "json" => Ok(Format::Json),
            "yaml" => Ok(Format::Yaml),
            "xml" => Ok(Format::Xml),
            _ => Err(SqlError::new(
                sqlstate::INVALID_PARAMETER_VALUE,
                format!("unrecognized value for EXPLAIN option \"format\": \"{name}\""),
            )),
        }
    }

    pub(crate) fn column_type(self) -> SqlType {
        if self == Format::Json { SqlType::Json } else { SqlType::Text }
    }

    /// Serializes EXPLAIN's tree into its single result row. The text format is not built from a tree, and yields YAML here.
    pub(crate) fn written(self, tree: Node) -> String {
        let mut out = String::new();
        match self {
            Format::Json => json(&Value::Nodes(vec![tree]), 0, &mut out),
            Format::Text | Format::Yaml => yaml(&[tree], 0, &mut out),
            Format::Xml => {
                out.push_str("<explain xmlns=\"http://www.postgresql.org/2009/explain\">\n  <Query>\n");
                xml(&tree, 2, &mut out);
                out.push_str("  </Query>\n</explain>");
            }
        }
        out.trim_end().to_string()
    }
}

/// Whether a key of EXPLAIN's output holds a single node instead of a list. Only `Plan` does.
fn is_single(name: &str) -> bool {
    name == "Plan"
}

fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

fn json(value: &Value, depth: usize, out: &mut String) {
    match value {
        Value::Text(text) => out.push_str(&quoted(text)),
        Value::Number(number) => out.push_str(number),
        Value::Texts(texts) => out.push_str(&format!("[{}]", texts.iter().map(|text| quoted(text)).collect::<Vec<_>>().join(", "))),
        Value::Nodes(nodes) => {
            let separate = |i: usize| if i == 0 { "\n" } else { ",\n" };
            out.push('[');
            for (i, node) in nodes.iter().enumerate() {
                out.push_str(separate(i));
                json_node(node, depth + 1, out);
            }
            out.push_str(&format!("\n{}]", "  ".repeat(depth)));
        }
    }
}

fn json_node(node: &Node, depth: usize, out: &mut String) {
    let indent = "  ".repeat(depth);
    out.push_str(&format!("{indent}{{"));
    for (i, (name, value)) in node.iter().enumerate() {
        out.push_str(&format!("{}\n{indent}  {}: ", if i == 0 { "" } else { "," }, quoted(name)));
        match value {
            Value::Nodes(nodes) if is_single(name) => nodes.iter().for_each(|node| {
                let mut inner = String::new();
                json_node(node, depth + 1, &mut inner);
                out.push_str(inner.trim_start());
            }),
            value => json(value, depth + 1, out),
        }
    }
    out.push_str(&format!("\n{indent}}}"));
}

fn yaml(nodes: &[Node], depth: usize, out: &mut String) {
    for node in nodes {
        let mut lead = format!("{}- ", "  ".repeat(depth));
        yaml_node(node, depth + 1, &mut lead, out);
    }
}

/// Appends a plan node as YAML. `lead` is the prefix of the first line.
fn yaml_node(node: &Node, depth: usize, lead: &mut String, out: &mut String) {
    for (name, value) in node {
        out.push_str(&format!("{lead}{name}: "));
        *lead = "  ".repeat(depth);
        match value {
            Value::Text(text) => out.push_str(&quoted(text)),
            Value::Number(number) => out.push_str(number),
            Value::Texts(texts) => texts.iter().for_each(|text| out.push_str(&format!("\n{lead}  - {}", quoted(text)))),
            Value::Nodes(nodes) if is_single(name) => {
                out.push('\n');
                nodes.iter().for_each(|node| yaml_node(node, depth + 1, &mut "  ".repeat(depth + 1), out));
                continue;
            }
            Value::Nodes(nodes) => {
                out.push('\n');
                yaml(nodes, depth + 1, out);
                continue;
            }
        }
        out.push('\n');
    }
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

fn xml(node: &Node, depth: usize, out: &mut String) {
    let indent = "  ".repeat(depth);
    for (name, value) in node {
        let name = name.replace(' ', "-");
        match value {
            Value::Text(text) => out.push_str(&format!("{indent}<{name}>{}</{name}>\n", escaped(text))),
            Value::Texts(texts) => {
                let items: String = texts.iter().map(|text| format!("{indent}  <Item>{}</Item>\n", escaped(text))).collect();
                out.push_str(&format!("{indent}<{name}>\n{items}{indent}</{name}>\n"));
            }
            Value::Number(number) => out.push_str(&format!("{indent}<{name}>{number}</{name}>\n")),
            Value::Nodes(nodes) => {
                out.push_str(&format!("{indent}<{name}>\n"));
                for inner in nodes {
                    if is_single(&name) {
                        xml(inner, depth + 1, out);
                    } else {
                        out.push_str(&format!("{indent}  <Plan>\n"));
                        xml(inner, depth + 2, out);
                        out.push_str(&format!("{indent}  </Plan>\n"));
                    }
                }
                out.push_str(&format!("{indent}</{name}>\n"));
            }
        }
    }
}
