package api

import (
	"net/url"
	"strings"
	"unicode"

	"weir/proxy/source"
)

// maxTargetLength limits a source's URL with its options, in bytes.
const maxTargetLength = 8 << 10

// A sourceInput is the request body that describes a source.
type sourceInput struct {
	source.Config
	Username *string `json:"username"` // these two replace the credentials in URL, and need no escaping
	Password *string `json:"password"`
}

// patchTarget returns the target that results from setting the fields in body on old, which may be empty. It leaves
// their validation to the balancer.
func patchTarget(old string, body []byte) (string, error) {
	before := source.Parse(old)
	in := sourceInput{Config: before}
	in.Headers, in.Backups = nil, nil // decode would merge new elements with old ones
	if err := decode(body, &in); err != nil {
		return "", err
	}
	if in.URL = strings.TrimSpace(in.URL); in.URL == "" {
		return "", badRequest("url is required, such as rtsp://10.0.0.9/stream1")
	}
	if in.Backups == nil {
		in.Backups = before.Backups
	}
	// Headers may be credentials, which must not follow the source to another server.
	if in.Headers == nil && redact(in.Endpoint).Server == redact(before.Endpoint).Server {
		in.Headers = before.Headers
	}
	return in.target()
}

func (in *sourceInput) target() (string, error) {
	if in.Username != nil || in.Password != nil {
		address, options, _ := strings.Cut(in.URL, "#")
		u, err := url.Parse(address)
		if err != nil || u.Host == "" {
			return "", badRequest("username and password need a valid url with a host")
		}
		u.User = in.credentials(u.User)
		in.URL = u.String() + "#" + options
	}
	target := in.Target()
	if len(target) > maxTargetLength || strings.ContainsFunc(target, unicode.IsControl) {
		return "", badRequest("a source has at most %d bytes, and no control characters", maxTargetLength)
	}
	return target, nil
}

// credentials returns those of the URL, overridden by the fields that are set.
func (in *sourceInput) credentials(old *url.Userinfo) *url.Userinfo {
	name := old.Username()
	password, _ := old.Password()
	if in.Username != nil {
		name = *in.Username
	}
	if in.Password != nil {
		password = *in.Password
	}
	if name == "" && password == "" {
		return nil
	}
	return url.UserPassword(name, password)
}
