package api

import (
	"cmp"
	"encoding/json"
	"net/url"
	"strings"
	"unicode"

	"weir/proxy"
	"weir/proxy/config/source"
)

// maxTargetLength limits a source's URL with its options, in bytes.
const maxTargetLength = 8 << 10

// A sourceInput is the request body that describes a source.
type sourceInput struct {
	source.Config
	credentials
	Backups []backupInput `json:"backups"` // hides that of Config

	KeepsCredentials bool `json:"keep_credentials"`
}

// credentials replace those in a URL, and need no escaping.
type credentials struct {
	Username *string `json:"username"`
	Password *string `json:"password"`
}

// A backupInput is a backup as in the YAML file: an object, or only its URL.
type backupInput source.Endpoint

// UnmarshalJSON implements json.Unmarshaler.
func (b *backupInput) UnmarshalJSON(text []byte) (err error) {
	var in struct {
		source.Endpoint
		credentials
	}
	if text[0] == '"' {
		return json.Unmarshal(text, &b.URL)
	}
	if err = decode(text, &in); err == nil {
		in.URL, err = in.applyTo(in.URL)
	}
	*b = backupInput(in.Endpoint)
	return err
}

// patchTarget returns the target that results from setting the fields in body on old, which may be empty. It leaves
// their validation to the balancer.
func patchTarget(old string, body []byte) (string, error) {
	before := source.Parse(old)
	in := sourceInput{Config: before}
	in.Headers = nil // decode would overwrite those of before
	if err := decode(body, &in); err != nil {
		return "", err
	}
	if in.URL = strings.TrimSpace(in.URL); in.URL == "" {
		return "", badRequest("url is required, such as rtsp://10.0.0.9/stream1")
	}
	if in.KeepsCredentials {
		if err := in.inheritCredentials(before.URL); err != nil {
			return "", err
		}
	}
	if in.Backups != nil {
		in.Config.Backups = nil
	}
	for _, b := range in.Backups {
		in.Config.Backups = append(in.Config.Backups, source.Endpoint(b))
	}
	// Headers may be credentials, which must not follow the source to another server.
	if in.Headers == nil && redact(in.Endpoint).Server == redact(before.Endpoint).Server {
		in.Headers = before.Headers
	}
	return in.target()
}

// inheritCredentials adds the credentials of an old URL to a new one that has none. A password never follows the source
// to another server.
func (in *sourceInput) inheritCredentials(oldURL string) error {
	address, options, _ := strings.Cut(in.URL, "#")
	from, errFrom := url.Parse(oldURL)
	to, errTo := url.Parse(address)
	if cmp.Or(errFrom, errTo) != nil {
		return nil // the balancer explains an invalid URL
	}
	if from.User == nil || to.User != nil || to.Host == "" {
		return nil
	}
	password, isLogin := from.User.Password()
	switch {
	case isSameServer(from, to):
		to.User = from.User
	case password != "" && in.Password == nil:
		return badRequest("the stored password is only for %s://%s; enter the password for the new server, or clear "+
			"the user name", from.Scheme, from.Host)
	case isLogin: // a user name alone may be a token
		to.User = url.UserPassword(from.User.Username(), "")
	}
	in.URL = to.String() + "#" + options
	return nil
}

// isSameServer reports whether two URLs have the same scheme, host and port.
func isSameServer(a, b *url.URL) bool {
	port := func(u *url.URL) string { return cmp.Or(u.Port(), proxy.Schemes[u.Scheme].Port) }
	return a.Scheme == b.Scheme && strings.EqualFold(a.Hostname(), b.Hostname()) && port(a) == port(b)
}

func (in *sourceInput) target() (_ string, err error) {
	if in.URL, err = in.applyTo(in.URL); err != nil {
		return "", err
	}
	target := in.Target()
	if len(target) > maxTargetLength || strings.ContainsFunc(target, unicode.IsControl) {
		return "", badRequest("a source has at most %d bytes, and no control characters", maxTargetLength)
	}
	return target, nil
}

// applyTo returns a target whose user name and password are overridden by the fields that are set.
func (c credentials) applyTo(target string) (string, error) {
	if c.Username == nil && c.Password == nil {
		return target, nil
	}
	address, options, _ := strings.Cut(target, "#")
	u, err := url.Parse(address)
	if err != nil || u.Host == "" {
		return "", badRequest("username and password need a valid url with a host")
	}
	name := u.User.Username()
	password, _ := u.User.Password()
	name, password = *cmp.Or(c.Username, &name), *cmp.Or(c.Password, &password)
	if u.User = nil; name != "" || password != "" {
		u.User = url.UserPassword(name, password)
	}
	return u.String() + "#" + options, nil
}
