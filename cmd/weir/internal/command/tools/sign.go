package tools

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/netip"
	"net/url"
	"os"
	"path"
	"strings"
	"time"

	"weir/admission"
	"weir/cmd/weir/internal/cli"
	"weir/proxy"
	"weir/proxy/format/pathtoken"
	"weir/proxy/sys/textfile"
	"weir/proxy/traffic/httprule"
)

// defaultValidity is the default lifetime of a token. It is longer than a movie watched with pauses, because a player
// needs the token for every segment up to the last.
const defaultValidity = 6 * time.Hour

// signOptions holds the flags of weir sign.
type signOptions struct {
	keys, kid string
	validity  time.Duration
	claim     admission.Claim
	addr      string
	url       string
	prefix    string
	isInPath  bool
}

// SignCommand runs weir sign, which creates a token for a signed URL. It works offline, from the edges' key file.
func SignCommand(_ context.Context, in cli.CommandInvocation) error {
	s, err := parseSignOptions(in)
	if err != nil {
		return err
	}
	if strings.Contains(s.claim.Path, "*") {
		fmt.Fprintln(in.Stderr, "warning: -path: * is not a wildcard here; name the folder, as in /live/")
	}
	if decoded, err := url.PathUnescape(s.claim.Path); err == nil && decoded != s.claim.Path {
		fmt.Fprintf(in.Stderr, "warning: -path: %% is part of the name here; did you mean %q?\n", decoded)
	}
	keys, err := textfile.ReadFile(s.keys, textfile.SmallLimit)
	if errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("-keys: %w: a key is a line with a name and at least 32 characters, such as \"k1 "+
			"$(openssl rand -hex 32)\"", err)
	}
	if err != nil {
		return fmt.Errorf("-keys: %w", err)
	}
	token, err := admission.Sign(keys, s.kid, s.claim)
	if err != nil {
		return fmt.Errorf("sign with %s: %w", s.keys, err)
	}
	if s.url != "" {
		token, err = s.signedURL(token)
	}
	if err == nil {
		fmt.Fprintln(in.Stdout, token)
	}
	return err
}

func parseSignOptions(in cli.CommandInvocation) (*signOptions, error) {
	s := &signOptions{}
	fs := flag.NewFlagSet("weir sign", flag.ContinueOnError)
	fs.StringVar(&s.keys, "keys", "", "key `file`, the same as the edges' -admission.keys")
	fs.StringVar(&s.keys, "admission.keys", "",
		"key `file`; the same as -keys, so that the edges' configuration can be used")
	fs.StringVar(&s.kid, "key", "", "`name` of the signing key; by default the first in the file")
	fs.StringVar(&s.claim.Path, "path", "", "grant this `path` and everything below it, not percent-encoded. For "+
		"HLS and DASH, use the directory that holds the playlist and segments")
	fs.BoolVar(&s.claim.Publish, "publish", false, "allow publishing instead of viewing. The token is checked "+
		"whenever the encoder connects, so choose a long -for")
	fs.BoolVar(&s.claim.LiveOnly, "live-only", false, "allow the live stream, but not its past (time-shift)")
	fs.DurationVar(&s.validity, "for", defaultValidity,
		"how long the token is valid. Players request segments until the end, so it must exceed the viewing time")
	fs.StringVar(&s.addr, "addr", "", "restrict the token to a client address or CIDR `prefix`, such as "+
		"10.0.0.0/8. Mobile clients often change their address")
	fs.StringVar(&s.claim.Class, "class", "", "viewer `class`, one of -admission.class")
	fs.IntVar(&s.claim.Max, "max", 0, "maximum number of concurrent viewers with this token; 0 means no limit")
	fs.StringVar(&s.claim.Subject, "subject", "",
		"user `name`. -max and -admission.per-user count all tokens with the same name together")
	fs.StringVar(&s.url, "url", "", "`URL` to add the token to; without it, only the token is printed")
	fs.StringVar(&s.prefix, "prefix", "", "`path` at the start of -url that a reverse proxy removes, such as /video")
	fs.BoolVar(&s.isInPath, "in-path", false, "put the token at the start of the path of -url, as /token=TOKEN/, for "+
		"edges with -admission.token-transport path")
	err := cli.ParseCommand(fs, in, "[flags] -keys FILE -path PATH",
		"Creates a token that grants access on edges with the same key file. Viewers pass it in the URL as ?token=.")
	if err != nil {
		return nil, err
	}
	if fs.NArg() > 0 {
		return nil, fmt.Errorf("unexpected argument %q: pass the URL with -url (%w)", fs.Arg(0), cli.ErrUsage)
	}
	return s, cli.UsageError(s.validate())
}

// validate checks the flags, and sets the expiry time and the client address of the token's claim.
func (s *signOptions) validate() (err error) {
	switch {
	case s.keys == "":
		return errors.New("-keys is required: the edges' key file")
	case s.claim.Path == "":
		return fmt.Errorf("-path is required: the path to grant, with everything below it%s", s.pathHint())
	case s.validity < time.Second:
		return fmt.Errorf("-for %v: must be at least 1s", s.validity)
	case s.isInPath && s.url == "":
		return errors.New("-in-path needs -url")
	case s.isInPath && s.claim.Publish:
		return errors.New("-in-path is for viewers: a publishing key goes into the query")
	}
	s.claim.Until = time.Now().Add(s.validity)
	if s.addr != "" {
		s.claim.Addr, err = parseAddrOrPrefix(s.addr)
	}
	return err
}

// pathHint suggests a value of -path for the URL.
func (s *signOptions) pathHint() string {
	if u, err := url.Parse(s.url); err == nil && strings.HasPrefix(u.Path, "/") {
		return fmt.Sprintf(", such as %s", path.Dir(u.Path))
	}
	return ", such as /vod/movie"
}

// parseAddrOrPrefix parses a CIDR prefix, or an address as a single-host prefix.
func parseAddrOrPrefix(s string) (netip.Prefix, error) {
	if a, err := netip.ParseAddr(s); err == nil {
		return netip.PrefixFrom(a, a.BitLen()), nil
	}
	p, err := netip.ParsePrefix(s)
	if err != nil {
		return p, fmt.Errorf("-addr %q is neither an address nor a prefix like 10.0.0.0/8", s)
	}
	return p, nil
}

// signedURL adds the token to -url, which must be a URL that the token grants.
func (s *signOptions) signedURL(token string) (string, error) {
	u, err := url.Parse(s.url)
	if err != nil || u.Opaque != "" || !strings.HasPrefix(u.Path, "/") {
		return "", fmt.Errorf(
			"-url %q has no path: use a full URL, such as http://edge:8080/vod/movie/master.m3u8 (%w)",
			s.url, cli.ErrUsage)
	}
	p, err := proxy.CleanHTTPPath(u.EscapedPath())
	if err != nil {
		return "", fmt.Errorf("-url: %w: edges reject it", err)
	}
	prefix := strings.TrimSuffix(s.prefix, "/")
	if !strings.HasPrefix(p, prefix+"/") {
		prefix = ""
	}
	p = p[len(prefix):]
	if s.isInPath && strings.HasPrefix(p, pathtoken.Prefix) {
		return "", fmt.Errorf("-url already has a token: edges reject two (%w)", cli.ErrUsage)
	}
	isGranted := p == s.claim.Path || strings.HasPrefix(p, strings.TrimSuffix(s.claim.Path, "/")+"/")
	isHTTP := u.Scheme == "" || proxy.Schemes[u.Scheme].HTTP
	if s.isInPath && !isHTTP {
		return "", fmt.Errorf("-in-path is for HTTP: %s takes the token in the query (%w)", u.Scheme, cli.ErrUsage)
	}
	isFlatMPD := p == s.claim.Path+".mpd"
	isOutput := isHTTP && (httprule.StreamOf(p) == s.claim.Path || isFlatMPD)
	if !isGranted && !isOutput && p != "/playlist.m3u" { // any token opens the channel list
		return "", fmt.Errorf("-url: %s is not below -path %s: the token would not grant it (%w)", p,
			s.claim.Path, cli.ErrUsage)
	}
	for pair := range strings.SplitSeq(u.RawQuery, "&") {
		if name, _, _ := strings.Cut(pair, "="); name == "token" || name == "jwt" {
			return "", fmt.Errorf("-url already has a token: edges reject two (%w)", cli.ErrUsage)
		}
	}
	if s.isInPath {
		pathtoken.Insert(u, (&url.URL{Path: prefix}).EscapedPath(), token)
		return u.String(), nil
	}
	if u.RawQuery != "" {
		u.RawQuery += "&"
	}
	u.RawQuery += "token=" + token
	return u.String(), nil
}
