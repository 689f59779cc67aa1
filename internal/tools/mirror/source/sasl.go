package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"
)

const mechanisms = "PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER"

func saslMechanism(p *properties) (sasl.Mechanism, error) {
	mechanism := p.get("sasl.mechanism", "sasl.mechanisms")
	name := strings.ToUpper(mechanism.value)
	switch name {
	case "":
		return nil, errors.New("sasl.mechanism is not set, and its default GSSAPI (Kerberos) is not supported; want " + mechanisms)
	case "PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER":
	default:
		return nil, mechanism.unsupported(mechanisms)
	}
	config := p.get("sasl.jaas.config")
	options, err := parseJAAS(config.value)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", config, err)
	}
	var m sasl.Mechanism
	if name == "OAUTHBEARER" {
		m, err = clientCredentials(p, options)
	} else {
		m, err = passwordLogin(p, name, options)
	}
	if err != nil {
		return nil, err
	}
	if options.take("serviceName") != "" { // many examples have it
		p.warnf("%s: the option serviceName has no effect, because only Kerberos uses it", config)
	}
	if len(options) > 0 {
		return nil, fmt.Errorf("%s: the option %s is not supported with %s", config, slices.Min(slices.Collect(maps.Keys(options))), name)
	}
	return m, nil
}

func passwordLogin(p *properties, mechanism string, options jaasOptions) (sasl.Mechanism, error) {
	user, err := either(p.get("sasl.username"), options.take("username"))
	if err != nil {
		return nil, err
	}
	password, err := either(p.get("sasl.password"), options.take("password"))
	if err != nil {
		return nil, err
	}
	if user == "" || password == "" {
		return nil, fmt.Errorf("%s needs a user and a password; set sasl.username and sasl.password, or username and password in sasl.jaas.config", mechanism)
	}
	if mechanism == "PLAIN" {
		return plain.Auth{User: user, Pass: password}.AsMechanism(), nil
	}
	auth := scram.Auth{User: user, Pass: password, IsToken: strings.EqualFold(options.take("tokenauth"), "true")}
	if mechanism == "SCRAM-SHA-256" {
		return auth.AsSha256Mechanism(), nil
	}
	return auth.AsSha512Mechanism(), nil
}

// either returns a value that can be a setting of its own, or an option of sasl.jaas.config.
func either(s setting, option string) (string, error) {
	if s.value != "" && option != "" && s.value != option {
		return "", fmt.Errorf("%s differs from sasl.jaas.config; remove one of them", s)
	}
	return cmp.Or(s.value, option), nil
}

var standardHandler = regexp.MustCompile(`^(org\.apache\.kafka\.common\.security\.oauthbearer\.(secured\.)?(OAuthBearerLoginCallbackHandler|ClientCredentialsJwtRetriever))?$`)

// clientCredentials logs in with tokens from an OAuth 2 provider.
func clientCredentials(p *properties, options jaasOptions) (sasl.Mechanism, error) {
	for _, key := range []string{"sasl.login.callback.handler.class", "sasl.oauthbearer.jwt.retriever.class"} {
		if class := p.get(key); !standardHandler.MatchString(class.value) {
			return nil, fmt.Errorf("%s: only Kafka's own class for client credentials is supported", class)
		}
	}
	if method := p.get("sasl.oauthbearer.method"); method.value != "" && !strings.EqualFold(method.value, "oidc") {
		return nil, method.unsupported("oidc")
	}
	id, err := either(p.get("sasl.oauthbearer.client.id", "sasl.oauthbearer.client.credentials.client.id"), options.take("clientId"))
	if err != nil {
		return nil, err
	}
	secret, err := either(p.get("sasl.oauthbearer.client.secret", "sasl.oauthbearer.client.credentials.client.secret"), options.take("clientSecret"))
	if err != nil {
		return nil, err
	}
	scope, err := either(p.get("sasl.oauthbearer.scope"), options.take("scope"))
	if err != nil {
		return nil, err
	}
	endpoint, err := url.Parse(p.get("sasl.oauthbearer.token.endpoint.url").value)
	if err != nil || endpoint.Scheme != "https" && endpoint.Scheme != "http" {
		return nil, errors.New("OAUTHBEARER needs an http or https URL in sasl.oauthbearer.token.endpoint.url")
	}
	if id == "" || secret == "" {
		return nil, errors.New("OAUTHBEARER needs sasl.oauthbearer.client.id and sasl.oauthbearer.client.secret, or clientId and clientSecret in sasl.jaas.config")
	}
	extensions, err := oauthExtensions(p, options)
	if err != nil {
		return nil, err
	}
	config := clientcredentials.Config{ClientID: id, ClientSecret: secret, TokenURL: endpoint.String(), Scopes: strings.Fields(scope)}
	tokens := oauth2.ReuseTokenSource(nil, boundedSource{&config})
	return oauth.Oauth(func(context.Context) (oauth.Auth, error) {
		token, err := tokens.Token()
		// A provider's answer can repeat the secret, and the URL can contain one.
		if refusal, ok := errors.AsType[*oauth2.RetrieveError](err); ok {
			err = providerError(refusal.Response.StatusCode)
		} else if failure, ok := errors.AsType[*url.Error](err); ok {
			err = failure.Err
		}
		if err != nil {
			return oauth.Auth{}, fmt.Errorf("get a token from %s: %w", endpoint.Host, err)
		}
		return oauth.Auth{Token: token.AccessToken, Extensions: extensions}, nil
	}), nil
}

// providerError tells a refusal of the client (RFC 6749, section 5.2) from an outage.
func providerError(status int) error {
	if status == http.StatusBadRequest || status == http.StatusUnauthorized || status == http.StatusForbidden {
		return fmt.Errorf("status %d; %w", status, errCredentials)
	}
	return fmt.Errorf("status %d", status)
}

func oauthExtensions(p *properties, options jaasOptions) (map[string]string, error) {
	extensions := make(map[string]string)
	for option := range options {
		if name, ok := strings.CutPrefix(option, "extension_"); ok {
			extensions[name] = options.take(option)
		}
	}
	list := p.get("sasl.oauthbearer.extensions")
	for pair := range strings.FieldsFuncSeq(list.value, func(r rune) bool { return r == ',' }) {
		name, value, found := strings.Cut(pair, "=")
		if !found {
			return nil, fmt.Errorf("%s: want NAME=VALUE,NAME=VALUE", list)
		}
		extensions[strings.TrimSpace(name)] = strings.TrimSpace(value)
	}
	return extensions, nil
}

// jaasOptions are the options of a login module that have not been used yet.
type jaasOptions map[string]string

func (o jaasOptions) take(name string) string {
	value := o[name]
	delete(o, name)
	return value
}

var (
	jaasModule = regexp.MustCompile(`^([\w.$]+)\s+(?i:required|requisite|sufficient|optional)`)
	jaasKnown  = regexp.MustCompile(`(^|\.)(Plain|Scram|OAuthBearer)LoginModule$`) // Spark and Flink put the classes under other packages
	jaasOption = regexp.MustCompile(`^\s*([A-Za-z][\w.-]*)\s*=\s*("(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|[^\s;"'“”‘’]+)(\s|;|$)`)
	jaasEscape = regexp.MustCompile(`\\.`)
	// The values come first, because they may contain what begins a comment.
	jaasValueOrComment = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|(?s:=?\s*/\*.*?\*/)|=\s*[^\s;"']+|//.*`)
)

// withoutComments removes the comments of Java, /* these */ and those from // to the end of the line.
func withoutComments(config string) string {
	return strings.TrimSpace(jaasValueOrComment.ReplaceAllStringFunc(config, func(found string) string {
		rest, afterName := strings.CutPrefix(found, "=")
		rest = strings.TrimSpace(rest)
		switch {
		case afterName && strings.HasPrefix(rest, "/*") && strings.HasSuffix(rest, "*/"):
			return "="
		case !afterName && strings.HasPrefix(rest, "/"):
			return " "
		}
		return found
	}))
}

// parseJAAS reads a login module such as: org.example.PlainLoginModule required username="a" password="b";
func parseJAAS(config string) (jaasOptions, error) {
	options := make(jaasOptions)
	if config == "" {
		return options, nil
	}
	config = withoutComments(config)
	const want = `want MODULE required username="NAME" password="SECRET"; with straight quotes, and a \ at the end of each line that is continued`
	module := jaasModule.FindStringSubmatch(config)
	if module == nil {
		return nil, errors.New("it does not begin with a login module; " + want)
	}
	if !jaasKnown.MatchString(module[1]) {
		return nil, errors.New("the login module is not supported; want PlainLoginModule, ScramLoginModule or OAuthBearerLoginModule")
	}
	rest := config[len(module[0]):]
	for strings.Trim(rest, "; \t\n") != "" {
		option := jaasOption.FindStringSubmatch(rest)
		if option == nil {
			return nil, fmt.Errorf("option %d cannot be read; %s", len(options)+1, want)
		}
		value := option[2]
		if value[0] == '"' || value[0] == '\'' {
			value = jaasEscape.ReplaceAllStringFunc(value[1:len(value)-1], func(escape string) string {
				c := []rune(escape)[1]
				return string(cmp.Or(controls[c], c))
			})
		}
		options[option[1]] = value
		rest = rest[len(option[0])-len(option[3]):]
	}
	if len(options) == 0 && !strings.HasSuffix(config, ";") {
		return nil, errors.New("it ends before its options; " + want)
	}
	return options, nil
}

// tokenTimeout bounds the wait for a token. All connections wait for the same request.
const tokenTimeout = 10 * time.Second

// boundedSource asks a provider for a new token, for up to tokenTimeout.
type boundedSource struct{ config *clientcredentials.Config }

func (s boundedSource) Token() (*oauth2.Token, error) {
	ctx, cancel := context.WithTimeout(context.Background(), tokenTimeout)
	defer cancel()
	return s.config.Token(ctx)
}
