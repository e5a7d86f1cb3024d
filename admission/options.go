package admission

import (
	"errors"
	"flag"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"weir/admission/credentials"
	"weir/proxy"
)

// Options holds the -admission.* flags. A limit of 0 means no limit.
type Options struct {
	// Limits on concurrent viewers: in total, per client (an IPv4 address or an IPv6 /64), per stream, and per
	// authenticated user.
	Viewers, PerClient, PerStream, PerSubject int
	// Limits on new viewers per second, in total and per client. The burst size is one second's worth.
	Rate, ClientRate float64
	// Bandwidth limits the total bitrate reserved for viewers.
	Bandwidth proxy.BitRate
	// Assume is the bitrate reserved for a viewer of a stream whose bitrate is unknown, and for a download.
	Assume proxy.BitRate // default 2Mbit/s
	// Classes gives the percentage of Viewers, PerStream and Bandwidth that each priority class may use, as in
	// "gold=100,silver=85". Viewers without a known class are in the lowest one.
	Classes Classes
	// Window is how long an HTTP viewer keeps its slot after its last request. It should span at least two segments.
	Window time.Duration // default 30s
	// Limits on open connections, in total and per client. Edges and trusted proxies have no per-client limit.
	Connections, ClientConnections int
	// ShedCPU, ShedMemory and ShedFiles are the percentages of CPU, memory and file descriptors in use at which new
	// viewers are refused.
	ShedCPU, ShedMemory, ShedFiles int // default 95, 90, 90

	// Allow and Deny list IP prefixes, or files of prefixes. Deny takes precedence. If Allow is not empty, all other
	// addresses are refused.
	Allow, Deny StringList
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
	// HookOpen allows all viewers while that server is down.
	Hook        string
	HookTimeout time.Duration
	HookOpen    bool
	// Tokens lists the query parameters that may carry a token.
	Tokens StringList // default: token and jwt
	// Carry selects how a token in the URL of a playlist or page reaches segment requests: "cookie", "query" (added to
	// the URIs in playlists and manifests), or "off".
	Carry string // default cookie
	// Cookie is the name of the cookie that carries a token.
	Cookie string // default weir-token

	// Cluster is "sum" to apply limits across all edges and to share bans, or "off".
	Cluster string
	// Pace limits the bitrate of each file download after its first Burst bytes. Live streams and segments are exempt.
	Pace  proxy.BitRate
	Burst proxy.Bytes // default 8MiB

	certificates bool           // copied from Config.Certificates
	trusted      []netip.Prefix // copied from Config.Trusted
}

// Flags declares the -admission.* flags on fs.
func Flags(fs *flag.FlagSet) *Options {
	o := &Options{}
	fs.IntVar(&o.Viewers, "admission.viewers", 0, "how many viewers there may be at once. 0: no limit")
	fs.IntVar(&o.PerClient, "admission.per-client", 0, "how many viewers one address (one /64 of IPv6) may be at once. Offices and mobile networks share an address, and few places shut them out. 0: no limit")
	fs.IntVar(&o.PerStream, "admission.per-stream", 0, "how many viewers a stream may have at once. 0: no limit")
	fs.IntVar(&o.PerSubject, "admission.per-subject", 0, "how many viewers may share the name in their credentials. 0: no limit")
	fs.Float64Var(&o.Rate, "admission.rate", 0, "how many viewers may begin in a second, on average. It protects origins from herds. 0: no limit")
	fs.Float64Var(&o.ClientRate, "admission.client-rate", 0, "how many viewers may begin in a second from one address (one /64 of IPv6). 0: no limit")
	fs.Var(&o.Bandwidth, "admission.bandwidth", "`rate` that all viewers together may need, such as 8Gbit/s. If it is more than the network has, all of them stutter. 0: no limit")
	o.Assume = 2e6
	fs.Var(&o.Assume, "admission.assume", "`rate` that a viewer counts for -admission.bandwidth until something is known of the stream, at most ten seconds. A download counts at most this much while it lasts, unless -admission.pace says how much. Too little lets in too many viewers at once")
	fs.Var(&o.Classes, "admission.class", "`classes` of viewers, and the percentage of -admission.viewers, .per-stream and .bandwidth that each may fill, rounded up: gold=100,silver=85,bronze=70. Credentials name the class. Viewers without one are in the lowest. So are those with an unknown one, and the log warns of it")
	fs.DurationVar(&o.Window, "admission.window", 30*time.Second, "how long a viewer over HTTP counts after the last request. Less than two segments counts one viewer twice, much more keeps the places of those who have gone")
	fs.IntVar(&o.Connections, "admission.connections", 0, "how many connections there may be at once, with those of other edges. 0: no limit")
	fs.IntVar(&o.ClientConnections, "admission.client-connections", 0, "how many connections one address (one /64 of IPv6) may have. Browsers take six each. Other edges of the cluster are not limited by it. 0: no limit")
	fs.IntVar(&o.ShedCPU, "admission.shed-cpu", 95, "`percent` of its CPUs that this process may use over five seconds before new viewers are refused. 0: never")
	fs.IntVar(&o.ShedMemory, "admission.shed-memory", 90, "`percent` of memory, of the control group or the machine, from which on new viewers are refused. 0: never")
	fs.IntVar(&o.ShedFiles, "admission.shed-files", 90, "`percent` of file descriptors from which on new viewers are refused. 0: never")
	fs.Var(&o.Allow, "admission.allow", "`prefix` of addresses that may come in, such as 10.0.0.0/8, or a file with one a line; repeatable. The file is read again when it changes. If there is any, all other addresses are refused")
	fs.Var(&o.Deny, "admission.deny", "`prefix` of addresses that may not come in, or a file of them; repeatable. It wins over -admission.allow")
	fs.IntVar(&o.Ban, "admission.ban", 0, "how many bad credentials or malformed requests within a minute shut an address (a /64 of IPv6) out, for a minute at first and an hour at last. A small number punishes typing errors. Edges of the cluster and trusted proxies are never shut out. With -admission.cluster sum, half as many are enough for an address that another edge has banned. 0: never")
	fs.StringVar(&o.Keys, "admission.keys", "", "`file` of keys for signed URLs. A line has a name and at least 32 characters. weir sign makes such URLs with the first key. It is read again when it changes")
	fs.StringVar(&o.JWT, "admission.jwt", "", "`URL` of a JWKS, or a file with one, or a file with a public key in PEM, to check JSON Web Tokens with")
	fs.StringVar(&o.JWTAlgorithms, "admission.jwt-algorithms", "RS256,ES256,EdDSA", "`algorithms` accepted in JSON Web Tokens")
	fs.StringVar(&o.JWTIssuer, "admission.jwt-issuer", "", "what iss must be in JSON Web Tokens. Empty: anything")
	fs.StringVar(&o.JWTAudience, "admission.jwt-audience", "", "what aud must have in JSON Web Tokens. Empty: anything")
	fs.StringVar(&o.JWTPaths, "admission.jwt-paths", "optional", "`optional|required`: whether JSON Web Tokens must say what may be watched, by path, paths or mediamtx_permissions. With optional, a token that does not say it opens every path")
	fs.StringVar(&o.Users, "admission.users", "", "`file` of users for Basic and Digest, with lines as htpasswd and htdigest write them. It is read again when it changes")
	fs.StringVar(&o.Realm, "admission.realm", "Weir", "`name` under which viewers are asked for a password. Lines of htdigest are made for one")
	fs.StringVar(&o.Hook, "admission.hook", "", "`URL` that is asked by POST whether a viewer may come in, with the fields that MediaMTX sends. Any 2xx is a yes")
	fs.DurationVar(&o.HookTimeout, "admission.hook-timeout", 2*time.Second, "how long -admission.hook may take. Much makes viewers wait when it hangs")
	fs.BoolVar(&o.HookOpen, "admission.hook-open", false, "let viewers in while -admission.hook is down: unreachable, too slow, or failing for several viewers in a row. A single error refuses its viewer in any case")
	fs.Var(&o.Tokens, "admission.tokens", "`names` of URL parameters that carry a token, which no origin sees; repeatable. None given: token and jwt")
	fs.StringVar(&o.Carry, "admission.carry", "cookie", "`cookie|query|off`: how the token in the URL of a playlist or page comes along with the segments. query writes it into the URIs of HLS playlists and DASH manifests, for players without cookies and pages of other hosts")
	fs.StringVar(&o.Cookie, "admission.cookie", "weir-token", "`name` of the cookie that carries a token")
	fs.StringVar(&o.Cluster, "admission.cluster", "sum", "`sum|off`: whether limits count the viewers of all edges of the cluster, and whether edges tell each other of bans. Viewers who begin at other edges within two seconds can exceed a limit; four seconds, if it is less than a twentieth of theirs. Of streams and names the busiest are counted: 75 of each edge, and 13 of each if there are twenty")
	fs.Var(&o.Pace, "admission.pace", "`rate` of each download of a whole file, after -admission.burst. Live streams and segments are never paced. 0: no limit")
	o.Burst = 8 << 20
	fs.Var(&o.Burst, "admission.burst", "`size` that each paced download gets at full speed. Less than a player's buffer makes starts slow")
	return o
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
		{"viewers", o.Viewers}, {"per-client", o.PerClient}, {"per-stream", o.PerStream}, {"per-subject", o.PerSubject},
		{"connections", o.Connections}, {"client-connections", o.ClientConnections}, {"ban", o.Ban},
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
	bad(o.Bandwidth > 0 && o.Bandwidth < 1000, "-admission.bandwidth %v: no viewer needs so little; was it to be %d Mbit/s?", o.Bandwidth, int64(o.Bandwidth))
	bad(o.Window < time.Second, "-admission.window %v: must be at least 1s", o.Window)
	bad(o.Hook != "" && o.HookTimeout <= 0, "-admission.hook-timeout %v: must be more than 0", o.HookTimeout)
	bad(o.Cluster != "off" && o.Cluster != "sum", "-admission.cluster %q: must be off or sum", o.Cluster)
	bad(o.Carry != "cookie" && o.Carry != "query" && o.Carry != "off", "-admission.carry %q: must be cookie, query or off", o.Carry)
	bad(o.JWTPaths != "" && o.JWTPaths != "optional" && o.JWTPaths != "required", "-admission.jwt-paths %q: must be optional or required", o.JWTPaths)
	bad(o.Cookie == "" || strings.ContainsAny(o.Cookie, "=;, \t\""), "-admission.cookie %q: is not a name", o.Cookie)
	bad(strings.ContainsAny(o.Realm, "\"\\"), "-admission.realm %q: must have neither quotes nor backslashes", o.Realm)
	return errors.Join(errs...)
}

// credentials returns the subset of the options that package credentials needs.
func (o *Options) credentials() *credentials.Options {
	c := &credentials.Options{
		Keys: o.Keys, JWT: o.JWT, JWTAlgorithms: o.JWTAlgorithms, JWTIssuer: o.JWTIssuer, JWTAudience: o.JWTAudience, JWTPaths: o.JWTPaths,
		Users: o.Users, Realm: o.Realm, Hook: o.Hook, HookTimeout: o.HookTimeout, HookOpen: o.HookOpen,
		Certificates: o.certificates, Tokens: o.Tokens, Cookie: o.Cookie, Trusted: o.trusted,
	}
	for _, class := range o.Classes {
		c.Classes = append(c.Classes, class.Name)
	}
	return c
}
