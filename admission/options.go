package admission

import (
	"errors"
	"flag"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"weir/admission/credentials"
	"weir/proxy"
	"weir/proxy/traffic/httprule"
)

// Options holds the -admission.* flags. A limit of 0 means no limit.
type Options struct {
	// Limits on concurrent viewers: in total, per client (an IPv4 address or an IPv6 /64), per stream, and per
	// authenticated user.
	MaxViewers, PerClient, PerStream, PerUser int
	// Limits on new viewers per second, in total and per client. The burst size is one second's worth.
	Rate, ClientRate float64
	// Bandwidth limits the total bitrate reserved for viewers.
	Bandwidth proxy.BitRate
	// DefaultBitrate is the bitrate reserved for a viewer of a stream whose bitrate is unknown, and for a download.
	DefaultBitrate proxy.BitRate // default 2Mbit/s
	// Classes gives the percentage of MaxViewers, PerStream and Bandwidth that each priority class may use, as in
	// "gold=100,silver=85". Viewers without a known class are in the lowest one.
	Classes Classes
	// SessionTimeout is how long an HTTP viewer keeps its slot after its last request. It should span at least two
	// segments.
	SessionTimeout time.Duration // default 30s
	// Limits on open connections, in total and per client. Edges and trusted proxies have no per-client limit.
	Connections, ClientConnections int
	// ShedCPU, ShedMemory and ShedFiles are the percentages of CPU, memory and file descriptors in use at which new
	// viewers are refused.
	ShedCPU, ShedMemory, ShedFiles int // default 95, 90, 90

	// Allow and Deny list IP prefixes, or files of prefixes. Deny takes precedence. If Allow is not empty, all other
	// addresses are refused.
	Allow, Deny StringList
	// PublishFrom is like Allow, for publishers only.
	PublishFrom StringList
	// Ban is the number of failed logins or malformed requests within a minute that gets an address banned. Half as
	// many suffice if another edge has banned it.
	Ban int // default 0, no automatic bans

	// Keys is the path of the key file for signed URLs.
	Keys string
	// JWT is the URL of a JWKS, or a file that holds a JWKS, PEM keys or an HMAC secret. JWTAlgorithms lists the
	// accepted algorithms (RFC 7518 §3.1). JWTIssuer and JWTAudience are the required iss and aud claims.
	JWT, JWTAlgorithms, JWTIssuer, JWTAudience string
	// JWTPaths is "required" if a JWT must have a path claim, or "optional".
	JWTPaths string // default "optional": a token without a path claim covers every path
	// Users is the path of the password file. Realm is the realm of Basic and Digest challenges.
	Users, Realm string
	// Hook is the URL of a MediaMTX-compatible external authentication server, and HookTimeout its request timeout.
	// HookFailOpen allows all viewers while that server is down.
	Hook         string
	HookTimeout  time.Duration
	HookFailOpen bool
	// HookFormat is the protocol of Hook and PublishHook: a value of -admission.hook-format, or empty.
	HookFormat string
	// PublishHook is the URL of the server for encoders. Without it, Hook decides, but only in MediaMTX's format.
	PublishHook string
	// Anonymous lists the path prefixes that viewers may watch without credentials.
	Anonymous StringList
	// AnonymousFrom, if not empty, limits Anonymous to these IP prefixes or addresses.
	AnonymousFrom StringList
	// Tokens lists the query parameters that may carry a token.
	Tokens StringList // default: token and jwt
	// TokenTransport selects how a token in the URL of a playlist or page reaches segment requests: "cookie", "query"
	// (added to the URIs in playlists and manifests), "path" (like query, and a token may also begin the path), or "off".
	TokenTransport string // default cookie
	// Cookie is the name of the cookie that carries a token.
	Cookie string // default weir-token

	// Cluster is "sum" to apply limits across all edges and to share bans, or "off".
	Cluster string
	// DownloadRate limits the bitrate of each file download after its first DownloadBurst bytes. Live streams and segments
	// are exempt.
	DownloadRate  proxy.BitRate
	DownloadBurst proxy.Bytes // default 8MiB
	// PerEdge limits the viewers that count at this edge, whatever Cluster is.
	PerEdge int

	certificates bool                 // copied from Config.Certificates
	trusted      []netip.Prefix       // copied from Config.Trusted
	rules        func() *httprule.Set // copied from Config.Rules
}

// Flags declares the -admission.* flags on fs.
func Flags(fs *flag.FlagSet) *Options {
	o := &Options{}
	o.limitFlags(fs)
	o.protectionFlags(fs)
	o.credentialFlags(fs)
	return o
}

// limitFlags declares the flags that limit viewers and bandwidth.
func (o *Options) limitFlags(fs *flag.FlagSet) {
	fs.IntVar(&o.MaxViewers, "admission.max-viewers", 0, "maximum number of concurrent viewers. 0 means no limit")
	fs.IntVar(&o.PerClient, "admission.per-client", 0,
		"maximum concurrent viewers per client address (per /64 for IPv6). Clients behind one NAT share the limit; 0 "+
			"means none")
	fs.IntVar(&o.PerEdge, "admission.per-edge", 0,
		"maximum concurrent viewers at this edge, beside the limits of its cluster; see -cluster.redirect. 0 means no "+
			"limit")
	fs.IntVar(&o.PerStream, "admission.per-stream", 0, "maximum concurrent viewers per stream. 0 means no limit")
	fs.IntVar(&o.PerUser, "admission.per-user", 0,
		"maximum concurrent viewers per user name or token subject. 0 means no limit")
	fs.Float64Var(&o.Rate, "admission.rate", 0, "maximum new viewers per second. 0 means no limit")
	fs.Float64Var(&o.ClientRate, "admission.client-rate", 0,
		"maximum new viewers per second from one client address (per /64 for IPv6). 0 means no limit")
	fs.Var(&o.Bandwidth, "admission.bandwidth",
		"total `rate` that may be reserved for viewers, such as 8Gbit/s. 0 means no limit")
	o.DefaultBitrate = 2e6
	fs.Var(&o.DefaultBitrate, "admission.default-bitrate",
		"`rate` reserved from -admission.bandwidth for a download, and for a viewer until the bitrate of its stream "+
			"is known")
	fs.Var(&o.Classes, "admission.class",
		"priority `classes`, each with the percentage of the viewer and bandwidth limits that it may use, such as "+
			"gold=100,silver=85. Viewers whose credentials name no known class are in the lowest")
	fs.DurationVar(&o.SessionTimeout, "admission.session-timeout", 30*time.Second,
		"how long an HLS, DASH or download client keeps its viewer slot after its last request. It should span at "+
			"least two segments")
	fs.StringVar(&o.Cluster, "admission.cluster", "sum",
		"`sum|off`: whether limits apply to the whole cluster, and edges share their bans")
	fs.Var(&o.DownloadRate, "admission.download-rate",
		"maximum `rate` of each file download after -admission.download-burst; live streams and segments are "+
			"exempt. 0 means no limit")
	o.DownloadBurst = 8 << 20
	fs.Var(&o.DownloadBurst, "admission.download-burst",
		"`size` sent at full speed before -admission.download-rate applies to a download")
}

// protectionFlags declares the flags that protect the node: connection limits, load shedding, address lists and bans.
func (o *Options) protectionFlags(fs *flag.FlagSet) {
	fs.IntVar(&o.Connections, "admission.connections", 0,
		"maximum open connections, including those from other edges. 0 means 80% of the file descriptor limit, or "+
			"as many as fit in memory, and a tenth more for playing viewers, encoders and health checks")
	fs.IntVar(&o.ClientConnections, "admission.client-connections", 0,
		"maximum open connections per client address (per /64 for IPv6); a browser opens up to six. Edges and trusted"+
			" proxies are exempt, and 0 means no limit")
	fs.IntVar(&o.ShedCPU, "admission.shed-cpu", 95,
		"target for the CPU usage in `percent`. New viewers are admitted as fast as the rest allows, and refused after "+
			"a wait of several seconds. 0 disables this")
	fs.IntVar(&o.ShedMemory, "admission.shed-memory", 90,
		"memory usage in `percent` of the cgroup limit or of physical memory at which new viewers are refused. 0 "+
			"disables the check")
	fs.IntVar(&o.ShedFiles, "admission.shed-files", 90,
		"open file descriptors in `percent` of the limit at which new viewers are refused. 0 disables the check")
	fs.Var((*addressList)(&o.Allow), "admission.allow",
		"allowed IP `prefix`, such as 10.0.0.0/8, or a file with one per line that is reloaded when it changes; "+
			"repeatable. If set, all other addresses are refused")
	fs.Var((*addressList)(&o.Deny), "admission.deny",
		"denied IP `prefix`, or a file with one per line; repeatable. It takes precedence over -admission.allow")
	fs.Var((*addressList)(&o.PublishFrom), "admission.publish-from",
		"IP `prefix` from which clients may publish, or a file with one per line; repeatable. If set, all other "+
			"publishers are refused. It replaces no credentials")
	fs.IntVar(&o.Ban, "admission.ban", 0,
		"number of failed logins or malformed requests per minute after which a client address is banned, for one "+
			"minute at first and up to one hour. 0 disables automatic bans")
}

// credentialFlags declares the flags for authentication.
func (o *Options) credentialFlags(fs *flag.FlagSet) {
	fs.StringVar(&o.Keys, "admission.keys", "",
		"key `file` for signed URLs, with a key ID and a secret of at least 32 characters on each line. It is "+
			"reloaded when it changes, and weir sign uses its first key")
	fs.StringVar(&o.JWT, "admission.jwt", "",
		"JWKS `URL`, or a file with a JWKS, PEM public keys or an HMAC secret, for verifying JSON Web Tokens (JWT)")
	fs.StringVar(&o.JWTAlgorithms, "admission.jwt-algorithms", "RS256,ES256,EdDSA",
		"accepted JWT signature `algorithms`")
	fs.StringVar(&o.JWTIssuer, "admission.jwt-issuer", "", "required iss claim of a JWT. Empty accepts any issuer")
	fs.StringVar(&o.JWTAudience, "admission.jwt-audience", "",
		"required aud claim of a JWT. If empty, a token that has an audience needs a path claim")
	fs.StringVar(&o.JWTPaths, "admission.jwt-paths", "optional",
		"`optional|required`: whether a JWT must have a path, paths or mediamtx_permissions claim. If optional, a "+
			"token without one can play every path")
	fs.StringVar(&o.Users, "admission.users", "",
		"password `file` for Basic and Digest authentication, in htpasswd or htdigest format. It is reloaded when it "+
			"changes")
	fs.StringVar(&o.Realm, "admission.realm", "Weir",
		"realm `name` for Basic and Digest authentication. htdigest entries must use the same realm")
	fs.StringVar(&o.Hook, "admission.hook", "",
		"`URL` of an external authentication server. By default it receives the same JSON POST as from MediaMTX, and "+
			"any 2xx response allows the viewer")
	fs.StringVar(&o.HookFormat, "admission.hook-format", "mediamtx",
		"`mediamtx|forward|nginx-rtmp|nginx-rtmp-get|srs`: the requests and verdicts of the hooks. forward is for "+
			"services behind nginx's auth_request, or the forward auth of Traefik and Caddy")
	fs.StringVar(&o.PublishHook, "admission.publish-hook", "",
		"`URL` of the authentication server for encoders. Without it, -admission.hook decides about them, but only in "+
			"the format mediamtx")
	fs.DurationVar(&o.HookTimeout, "admission.hook-timeout", 2*time.Second, "timeout of a request to -admission.hook")
	fs.BoolVar(&o.HookFailOpen, "admission.hook-fail-open", false,
		"allow all viewers while -admission.hook is down: unreachable, timing out, or failing for several clients in "+
			"a row")
	fs.Var((*pathList)(&o.Anonymous), "admission.anonymous",
		"`path` at and below which viewers need no credentials, such as /live/; repeatable. Publishers still do")
	fs.Var(&o.AnonymousFrom, "admission.anonymous-from",
		"IP `prefix` of the clients that -admission.anonymous applies to, such as 192.168.0.0/16; repeatable. If "+
			"empty, it applies to all")
	fs.Var(&o.Tokens, "admission.tokens",
		"`names` of the query parameters that carry a token, which are not forwarded to origins; repeatable. The "+
			"default is token and jwt")
	fs.StringVar(&o.TokenTransport, "admission.token-transport", "cookie",
		"`cookie|query|path|off`: how a token in the URL of a playlist or page reaches segment requests. For players "+
			"without cookies, query adds it to the URIs in HLS playlists and DASH manifests, and path also accepts "+
			"links that begin with /token=TOKEN/, whose playlists need no change")
	fs.StringVar(&o.Cookie, "admission.cookie", "weir-token", "`name` of the token cookie")
}

// Validate reports every invalid option with its flag. It does not read files; New does.
func (o *Options) Validate() error {
	var errs []error
	bad := func(is bool, format string, args ...any) {
		if is {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	for _, n := range []struct {
		flag string
		n    int
	}{
		{"max-viewers", o.MaxViewers}, {"per-client", o.PerClient}, {"per-stream", o.PerStream},
		{"per-user", o.PerUser}, {"connections", o.Connections}, {"client-connections", o.ClientConnections},
		{"ban", o.Ban}, {"per-edge", o.PerEdge},
	} {
		bad(n.n < 0, "-admission.%s %d: must not be negative", n.flag, n.n)
	}
	for _, n := range []struct {
		flag    string
		percent int
	}{{"shed-cpu", o.ShedCPU}, {"shed-memory", o.ShedMemory}, {"shed-files", o.ShedFiles}} {
		bad(n.percent < 0 || n.percent > 100, "-admission.%s %d: must be from 0 to 100", n.flag, n.percent)
	}
	bad(!(o.Rate >= 0), "-admission.rate %v: must not be negative", o.Rate)
	bad(!(o.ClientRate >= 0), "-admission.client-rate %v: must not be negative", o.ClientRate)
	bad(o.Bandwidth > 0 && o.Bandwidth < 1000,
		"-admission.bandwidth %v: too low for any viewer; did you mean %d Mbit/s?", o.Bandwidth, int64(o.Bandwidth))
	bad(o.SessionTimeout < time.Second, "-admission.session-timeout %v: must be at least 1s", o.SessionTimeout)
	bad(o.Hook+o.PublishHook != "" && o.HookTimeout <= 0,
		"-admission.hook-timeout %v: must be more than 0", o.HookTimeout)
	bad(o.Cluster != "off" && o.Cluster != "sum", "-admission.cluster %q: must be off or sum", o.Cluster)
	bad(!slices.Contains([]string{"cookie", "query", "path", "off"}, o.TokenTransport),
		"-admission.token-transport %q: must be cookie, query, path or off", o.TokenTransport)
	bad(o.JWTPaths != "" && o.JWTPaths != "optional" && o.JWTPaths != "required",
		"-admission.jwt-paths %q: must be optional or required", o.JWTPaths)
	bad(o.Cookie == "" || strings.ContainsAny(o.Cookie, "=;, \t\""), "-admission.cookie %q: invalid cookie name",
		o.Cookie)
	bad(strings.ContainsAny(o.Realm, "\"\\"), "-admission.realm %q: must have neither quotes nor backslashes", o.Realm)
	for _, p := range o.Anonymous {
		_, err := proxy.CleanPath(p)
		bad(err != nil || !strings.HasPrefix(p, "/"), "-admission.anonymous %q: must be a path, such as /live/", p)
	}
	for _, s := range o.AnonymousFrom {
		_, err := parsePrefix(s)
		bad(err != nil, "-admission.anonymous-from %q: must be an IP address or prefix", s)
	}
	bad(len(o.AnonymousFrom) > 0 && len(o.Anonymous) == 0, "-admission.anonymous-from needs -admission.anonymous")
	return errors.Join(errs...)
}

// credentials returns the subset of the options that package credentials needs.
func (o *Options) credentials() *credentials.Options {
	c := &credentials.Options{
		Keys: o.Keys, JWT: o.JWT, JWTAlgorithms: o.JWTAlgorithms, JWTIssuer: o.JWTIssuer, JWTAudience: o.JWTAudience,
		JWTPaths: o.JWTPaths, HookFormat: o.HookFormat, PublishHook: o.PublishHook,
		Users: o.Users, Realm: o.Realm, Hook: o.Hook, HookTimeout: o.HookTimeout, HookFailOpen: o.HookFailOpen,
		Certificates: o.certificates, Tokens: o.Tokens, Cookie: o.Cookie, Trusted: o.trusted,
		HasPathTokens: o.TokenTransport == "path",
	}
	for _, p := range o.Anonymous {
		if clean, err := proxy.CleanPath(p); err == nil {
			c.Anonymous = append(c.Anonymous, clean)
		}
	}
	for _, s := range o.AnonymousFrom {
		p, _ := parsePrefix(s) // an invalid one matches no address
		c.AnonymousFrom = append(c.AnonymousFrom, p)
	}
	for _, class := range o.Classes {
		c.Classes = append(c.Classes, class.Name)
	}
	return c
}
