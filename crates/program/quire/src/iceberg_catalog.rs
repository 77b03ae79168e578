//! Iceberg's REST catalog on the HTTP port, read-only: `/iceberg/DATABASE/v1/…`. A namespace is a schema.
//!
//! A client logs in by the rules of the Postgres port, and gets the tables that `quire_iceberg` shows to its role.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::{ConnectInfo, FromRequestParts, Path, Query, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{any, get, post};
use axum::{Json, RequestPartsExt, Router};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use quire_pg::{Access, Browser, ConsoleUser, Failure, Server, TOKEN_LIFETIME};
use quire_sql::Engine;
use quire_types::{FIRST_ROLE, TableId};
use serde_json::{Value, json};

use crate::console::{is_local, is_same_origin, status_of, text};
use crate::http::Client;

const ENDPOINTS: [&str; 6] = [
    "GET /v1/{prefix}/namespaces",
    "GET /v1/{prefix}/namespaces/{namespace}",
    "HEAD /v1/{prefix}/namespaces/{namespace}",
    "GET /v1/{prefix}/namespaces/{namespace}/tables",
    "GET /v1/{prefix}/namespaces/{namespace}/tables/{table}",
    "HEAD /v1/{prefix}/namespaces/{namespace}/tables/{table}",
];
const TABLES: &str = "SELECT schemaname, tablename, relid, state, left_out FROM quire_iceberg ORDER BY 1, 2";
const TOKEN_EXCHANGE: &str = "urn:ietf:params:oauth:grant-type:token-exchange";
const ACCESS_TOKEN: &str = "urn:ietf:params:oauth:token-type:access_token";

#[derive(Clone)]
struct Catalog {
    server: Server,
    engine: Arc<Engine>,
    access: Arc<Access>,
}

/// A request to the Iceberg catalog that is not authenticated yet.
struct Request {
    catalog: Catalog,
    browser: Browser,
    headers: HeaderMap,
    /// The parameters of the request's path: `database`, and for some routes `namespace` and `table`.
    path: HashMap<String, String>,
    /// The path as the client wrote it.
    encoded_path: String,
}

/// A table that the Iceberg catalog lists: one row of the query [`TABLES`].
struct ListedTable {
    schema: String,
    name: String,
    id: TableId,
    is_left_out: bool,
    why: String,
}

/// An error response of the Iceberg catalog: the HTTP status, the name of Iceberg's exception, and a message.
struct ErrorResponse(StatusCode, &'static str, String);

/// An error response of the token endpoint: the HTTP status, OAuth's error code, and a description.
struct OAuthError(StatusCode, &'static str, String);

/// Returns the HTTP routes of the Iceberg REST catalog, below `/iceberg`.
pub(crate) fn routes(server: Server, engine: Arc<Engine>, access: Arc<Access>) -> Router {
    let read_only = || async { ErrorResponse(StatusCode::FORBIDDEN, "ForbiddenException", "this catalog is read-only".into()) };
    let no_database = || async { bad_request("the catalog of a database is at /iceberg/DATABASE") };
    Router::new()
        .route("/iceberg/{database}/v1/oauth/tokens", post(token))
        .route("/iceberg/{database}/v1/config", get(config))
        .route("/iceberg/{database}/v1/namespaces", get(namespaces))
        .route("/iceberg/{database}/v1/namespaces/{namespace}", get(namespace))
        .route("/iceberg/{database}/v1/namespaces/{namespace}/tables", get(tables))
        .route("/iceberg/{database}/v1/namespaces/{namespace}/tables/{table}", get(table))
        .route("/iceberg/v1/config", any(no_database))
        .route("/iceberg/v1/oauth/tokens", any(no_database))
        .method_not_allowed_fallback(read_only)
        .with_state(Catalog { server, engine, access })
}

/// Issues an access token, by OAuth's client credentials grant or in exchange for another. The client id is the role's name, and the secret
/// is its password.
async fn token(request: Request, body: Bytes) -> Result<Json<Value>, OAuthError> {
    let form: HashMap<String, String> = url::form_urlencoded::parse(&body).into_owned().collect();
    let token = match form.get("grant_type").map(String::as_str) {
        Some("client_credentials") => request.token_of_client(&form).await?,
        Some(TOKEN_EXCHANGE) => exchange(&request, &form).await?,
        _ => {
            let why = format!("the grant_type must be client_credentials or {TOKEN_EXCHANGE}");
            return Err(OAuthError(StatusCode::BAD_REQUEST, "unsupported_grant_type", why));
        }
    };
    let seconds = TOKEN_LIFETIME.as_secs();
    Ok(Json(json!({ "access_token": token, "token_type": "bearer", "expires_in": seconds, "issued_token_type": ACCESS_TOKEN })))
}

/// Renews a token by RFC 8693. A client that also sends its credentials gets a new token even if its old one has ended.
async fn exchange(request: &Request, form: &HashMap<String, String>) -> Result<String, OAuthError> {
    let invalid = |why: &str| OAuthError(StatusCode::BAD_REQUEST, "invalid_request", why.into());
    let subject = form.get("subject_token").ok_or_else(|| invalid("the subject_token is missing"))?;
    if form.get("subject_token_type").is_none_or(|kind| kind != ACCESS_TOKEN)
        || form.get("requested_token_type").is_some_and(|kind| kind != ACCESS_TOKEN)
    {
        return Err(invalid(&format!("the subject_token_type and a requested_token_type must be {ACCESS_TOKEN}")));
    }
    if form.contains_key("actor_token") {
        return Err(invalid("no role acts for another: leave out the actor_token"));
    }
    if request.basic().is_some() || form.contains_key("client_secret") {
        let token = request.token_of_client(form).await?;
        // A token's first part names its role.
        let is_own = token.split('.').next() == subject.split('.').next();
        return if is_own { Ok(token) } else { Err(invalid("the subject_token was not issued to this client")) };
    }
    match request.renewed(subject).await {
        Ok(token) => Ok(token),
        Err(ErrorResponse(status, _, message)) if status.is_client_error() => Err(invalid(&message)),
        Err(ErrorResponse(status, _, message)) => Err(OAuthError(status, "invalid_request", message)),
    }
}

async fn config(request: Request, Query(query): Query<HashMap<String, String>>) -> Result<Json<Value>, ErrorResponse> {
    let (setting, database) = (request.rows("SHOW quire.iceberg").await?, &request.path["database"]);
    if query.get("warehouse").is_some_and(|warehouse| !warehouse.is_empty() && warehouse != database) {
        return Err(bad_request(format!("this catalog's warehouse is \"{database}\"")));
    }
    if setting.concat() != [Some("on".to_string())] {
        return Err(bad_request(format!("database \"{database}\" is not published: ALTER DATABASE ... SET quire.iceberg = on")));
    }
    Ok(Json(json!({ "defaults": {}, "overrides": {}, "endpoints": ENDPOINTS })))
}

async fn namespaces(request: Request, Query(query): Query<HashMap<String, String>>) -> Result<Json<Value>, ErrorResponse> {
    let mut schemas: BTreeSet<[String; 1]> = request.listed().await?.into_iter().map(|table| [table.schema]).collect();
    if let Some(parent) = query.get("parent").filter(|parent| !parent.is_empty()) {
        if !schemas.iter().any(|[schema]| schema == parent) {
            return Err(no_namespace(parent));
        }
        // A schema contains no schemas.
        schemas.clear();
    }
    Ok(Json(json!({ "namespaces": schemas })))
}

async fn namespace(method: Method, request: Request) -> Result<Response, ErrorResponse> {
    let (schema, _) = request.of_namespace().await?;
    Ok(found(&method, json!({ "namespace": [schema], "properties": {} })))
}

async fn tables(request: Request) -> Result<Json<Value>, ErrorResponse> {
    let tables = request.of_namespace().await?.1.into_iter().filter(|table| !table.is_left_out);
    let identifiers: Value = tables.map(|table| json!({ "namespace": [table.schema], "name": table.name })).collect();
    Ok(Json(json!({ "identifiers": identifiers })))
}

async fn table(method: Method, State(catalog): State<Catalog>, request: Request) -> Result<Response, ErrorResponse> {
    let (schema, name) = (&request.path["namespace"], &request.path["table"]);
    let missing = |why: String| ErrorResponse(StatusCode::NOT_FOUND, "NoSuchTableException", why);
    let (listed, schemas, names) = (request.listed().await?, request.schema_names(), request.table_names());
    let find = |schema: &String| names.iter().find_map(|name| listed.iter().find(|table| table.schema == *schema && table.name == *name));
    let table = schemas.iter().find_map(find);
    let table = table.ok_or_else(|| missing(format!("table {schema}.{name} does not exist, or this role may not read it")))?;
    if table.is_left_out {
        return Err(missing(format!("{schema}.{name}: left out is {}", table.why)));
    }
    let unavailable = |why: String| ErrorResponse(StatusCode::SERVICE_UNAVAILABLE, "ServiceUnavailableException", why);
    let published = catalog.engine.publication(table.id).await.map_err(Failure::from)?.filter(|published| !published.location.is_empty());
    let published = published.ok_or_else(|| unavailable(format!("table {schema}.{name} is not published yet")))?;
    let metadata: Value = serde_json::from_str(&published.metadata).map_err(|error| unavailable(error.to_string()))?;
    Ok(found(&method, json!({ "metadata-location": published.location, "metadata": metadata, "config": {} })))
}

fn found(method: &Method, body: Value) -> Response {
    if method == Method::HEAD { StatusCode::NO_CONTENT.into_response() } else { Json(body).into_response() }
}

fn bad_request(why: impl ToString) -> ErrorResponse {
    ErrorResponse(StatusCode::BAD_REQUEST, "BadRequestException", why.to_string())
}

fn no_namespace(schema: &str) -> ErrorResponse {
    ErrorResponse(StatusCode::NOT_FOUND, "NoSuchNamespaceException", format!("this role may read no table in {schema}"))
}

/// Decodes a value of an HTML form, in which `+` is a space.
fn form_decoded(value: &str) -> String {
    let pair = format!("value={}", value.replace('&', "%26"));
    url::form_urlencoded::parse(pair.as_bytes()).map(|(_, value)| value).collect()
}

/// Whether an encoder of forms may have written this text. Encoders differ in the marks that they leave as they are.
fn may_be_form_encoded(text: &str) -> bool {
    text.chars().all(|c| c.is_ascii_alphanumeric() || "%+-._~*!'()".contains(c))
}

fn unauthorized(why: &str) -> ErrorResponse {
    ErrorResponse(StatusCode::UNAUTHORIZED, "NotAuthorizedException", why.into())
}

impl FromRequestParts<Catalog> for Request {
    type Rejection = ErrorResponse;

    async fn from_request_parts(parts: &mut Parts, catalog: &Catalog) -> Result<Request, ErrorResponse> {
        let ConnectInfo(Client(browser)) = parts.extract().await.map_err(bad_request)?;
        let Path(path) = parts.extract().await.map_err(bad_request)?;
        if catalog.access.https().is_some() && !browser.is_encrypted && !browser.from.ip().to_canonical().is_loopback() {
            return Err(unauthorized("this node has a certificate: use https://"));
        }
        if !is_same_origin(&parts.headers) {
            return Err(unauthorized("the catalog answers no page of another site"));
        }
        Ok(Request { catalog: catalog.clone(), browser, headers: parts.headers.clone(), path, encoded_path: parts.uri.path().into() })
    }
}

impl Request {
    fn schema_names(&self) -> [String; 2] {
        self.names("namespace", 5)
    }

    fn table_names(&self) -> [String; 2] {
        self.names("table", 7)
    }

    /// Returns the names that a parameter of the path may mean, the literal one first: Java's client writes a space as `+`. `slashes` is
    /// the number of slashes before the parameter.
    fn names(&self, parameter: &str, slashes: usize) -> [String; 2] {
        [self.path[parameter].clone(), form_decoded(self.encoded_path.split('/').nth(slashes).unwrap_or_default())]
    }

    fn authorization(&self, scheme: &str) -> Option<&str> {
        let (given, value) = text(&self.headers, "authorization")?.split_once(' ')?;
        given.eq_ignore_ascii_case(scheme).then_some(value)
    }

    fn basic(&self) -> Option<(String, String)> {
        let pair = String::from_utf8(BASE64_STANDARD.decode(self.authorization("basic")?).ok()?).ok()?;
        pair.split_once(':').map(|(user, password)| (user.into(), password.into()))
    }

    async fn with_password(&self, user: String, password: String) -> Result<ConsoleUser, ErrorResponse> {
        let login = [user, password, self.path["database"].clone()];
        Ok(self.catalog.server.log_in(self.browser, login, is_local(self.browser, &self.headers)).await?)
    }

    async fn with_token(&self, token: &str) -> Result<ConsoleUser, ErrorResponse> {
        let (database, is_local) = (self.path["database"].clone(), is_local(self.browser, &self.headers));
        Ok(self.catalog.server.log_in_again(self.browser, token, database, is_local).await?)
    }

    /// Logs in by Basic authentication at the token endpoint. RFC 6749 has the name and the password form-encoded, but Java's client and
    /// curl send them as they are. Where both readings are possible, the likelier is tried first, because each counts as an attempt.
    async fn with_either_reading(&self, user: String, password: String) -> Result<ConsoleUser, ErrorResponse> {
        if !may_be_form_encoded(&user) || !may_be_form_encoded(&password) {
            return self.with_password(user, password).await;
        }
        let has_escapes = user.contains('%') || password.contains('%');
        let decoded = (form_decoded(&user), form_decoded(&password));
        let (first, second) = if has_escapes { (decoded, (user, password)) } else { ((user, password), decoded) };
        let is_ambiguous = first != second;
        match self.with_password(first.0, first.1).await {
            Err(ErrorResponse(StatusCode::UNAUTHORIZED, ..)) if is_ambiguous => self.with_password(second.0, second.1).await,
            outcome => outcome,
        }
    }

    /// Issues a new token for a valid one.
    async fn renewed(&self, token: &str) -> Result<String, ErrorResponse> {
        let visitor = self.with_token(token).await?;
        // The role may have lost LOGIN or the CONNECT privilege.
        self.catalog.server.run(&visitor, self.browser, "", None).await?;
        Ok(self.catalog.server.token(&visitor).await)
    }

    /// Issues a token for the client whose credentials are in the header or in the form.
    async fn token_of_client(&self, form: &HashMap<String, String>) -> Result<String, OAuthError> {
        let field = |name: &str| form.get(name).cloned().unwrap_or_default();
        let visitor = match self.basic() {
            Some((user, password)) => self.with_either_reading(user, password).await,
            None => self.with_password(field("client_id"), field("client_secret")).await,
        };
        let visitor = visitor.map_err(|ErrorResponse(status, _, message)| OAuthError(status, "invalid_client", message))?;
        Ok(self.catalog.server.token(&visitor).await)
    }

    async fn visitor(&self) -> Result<ConsoleUser, ErrorResponse> {
        let (Catalog { engine, access, .. }, is_local) = (&self.catalog, is_local(self.browser, &self.headers));
        // PyIceberg sends the token "None" when it has no credentials.
        match (self.authorization("bearer").filter(|token| *token != "None"), self.basic()) {
            (Some(token), _) => self.with_token(token).await,
            (_, Some((user, password))) => self.with_password(user, password).await,
            _ if is_local && crate::compute::access::is_open(access, engine).await => {
                self.with_password(FIRST_ROLE.1.into(), String::new()).await
            }
            _ => Err(unauthorized("log in with a role and its password, as OAuth's client credentials or by Basic authentication")),
        }
    }

    async fn rows(&self, sql: &str) -> Result<Vec<Vec<Option<String>>>, ErrorResponse> {
        let mut outcome = self.catalog.server.run(&self.visitor().await?, self.browser, sql, None).await?;
        Ok(outcome.error.map_or_else(|| Ok(outcome.results.pop().unwrap_or_default().rows), Err)?)
    }

    async fn listed(&self) -> Result<Vec<ListedTable>, ErrorResponse> {
        let listed = |row: Vec<Option<String>>| {
            let [schema, name, id, state, why] = <[Option<String>; 5]>::try_from(row).ok()?.map(Option::unwrap_or_default);
            Some(ListedTable { schema, name, id: TableId(id.parse().ok()?), is_left_out: state == "left out", why })
        };
        Ok(self.rows(TABLES).await?.into_iter().filter_map(listed).collect())
    }

    /// Returns the schema that the path names, and its tables.
    async fn of_namespace(&self) -> Result<(String, Vec<ListedTable>), ErrorResponse> {
        let mut tables = self.listed().await?;
        let schema = self.schema_names().into_iter().find(|schema| tables.iter().any(|table| table.schema == *schema));
        let schema = schema.ok_or_else(|| no_namespace(&self.path["namespace"]))?;
        tables.retain(|table| table.schema == schema);
        Ok((schema, tables))
    }
}

impl From<Failure> for ErrorResponse {
    fn from(failure: Failure) -> ErrorResponse {
        let status = status_of(&failure.code);
        let exception = match status {
            StatusCode::UNAUTHORIZED => "NotAuthorizedException",
            StatusCode::FORBIDDEN => "ForbiddenException",
            StatusCode::BAD_REQUEST => "BadRequestException",
            _ => "ServiceUnavailableException",
        };
        ErrorResponse(status, exception, failure.message)
    }
}

impl IntoResponse for ErrorResponse {
    fn into_response(self) -> Response {
        let ErrorResponse(status, exception, message) = self;
        (status, Json(json!({ "error": { "message": message, "type": exception, "code": status.as_u16() } }))).into_response()
    }
}

impl IntoResponse for OAuthError {
    fn into_response(self) -> Response {
        let OAuthError(status, error, description) = self;
        (status, Json(json!({ "error": error, "error_description": description }))).into_response()
    }
}
