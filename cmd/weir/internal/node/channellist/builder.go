package channellist

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"net/netip"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"weir/passthrough/origin"
	"weir/proxy"
	"weir/proxy/config/m3u"
	"weir/proxy/config/source"
	"weir/proxy/sys/udp"
)

// A listSnapshot is one version of a list. It is immutable once built.
type listSnapshot struct {
	EntryCounts
	targets map[string]string // URL#options by path
	paths   []string          // in the order of the list
	server  netip.Addr        // see source.List
	numbers map[string]string // as above
	guides  []string          // as above

	privateGuides int // how many were left out
}

// EntryCounts says what became of the entries of a list.
type EntryCounts struct {
	Channels int `json:"channels"`
	Filtered int `json:"filtered"` // in groups that were not selected
	Skipped  int `json:"skipped"`  // unusable
	// SkippedLines describes the first maxSkippedLines of those.
	SkippedLines []SkippedLine `json:"skipped_lines,omitempty"`
}

// A SkippedLine is an entry that cannot be used.
type SkippedLine struct {
	Line   int    `json:"line"`
	Reason string `json:"reason"`
}

const maxSkippedLines = 20

// String returns the line number and the reason.
func (s SkippedLine) String() string { return fmt.Sprintf("line %d: %s", s.Line, s.Reason) }

// A snapshotBuilder converts the entries of a list to a snapshot.
type snapshotBuilder struct {
	listConfig
	listSnapshot
	base     *url.URL          // of the response; nil for a file
	secrets  []string          // from the list's URL
	previous map[string]string // the targets of the last version
	channels []channel
	size     int // of channels, in bytes
}

// A channel is an entry that has been accepted.
type channel struct {
	path, target, number string
	id                   uint32 // see identify
}

func newBuilder(c listConfig, previous map[string]string) *snapshotBuilder {
	b := &snapshotBuilder{listConfig: c, previous: previous}
	if c.url != nil {
		b.secrets = secretsOf(c.url)
	}
	return b
}

func (b *snapshotBuilder) add(e m3u.Entry) {
	if !b.selects(e.Group) {
		b.Filtered++
		return
	}
	u, problem := b.resolve(e)
	if problem = cmp.Or(e.Problem, problem); problem != "" {
		if b.Skipped++; b.Skipped <= maxSkippedLines {
			b.SkippedLines = append(b.SkippedLines, SkippedLine{e.Line, problem})
		}
		return
	}
	c := source.Config{Endpoint: b.endpoint(u, e), Metadata: b.publicMetadata(e.Metadata)}
	name := cmp.Or(slug(c.Name), slug(c.TVGID))
	if name == "" { // the URL may hold a password, and its other parts may change with a token
		name = fmt.Sprintf("channel-%08x", crc32.ChecksumIEEE([]byte(c.Name+u.Host+path.Base(u.Path))))
	}
	added := channel{path.Join(b.path, name), c.Target(), e.Number, identify(c.Metadata)}
	if old := b.previous[added.path]; old == added.target {
		added.target = old // shares the memory
	}
	b.channels, b.size = append(b.channels, added), b.size+len(added.path)+len(added.target)
}

// selects reports whether the filter accepts a group-title, which may name several groups between semicolons.
func (b *snapshotBuilder) selects(title string) bool {
	return len(b.groups) == 0 || slices.ContainsFunc(b.groups, func(wanted string) bool {
		for group := range strings.SplitSeq(title, ";") {
			if strings.EqualFold(strings.TrimSpace(group), wanted) {
				return true
			}
		}
		return strings.EqualFold(title, wanted)
	})
}

// resolve returns the URL of an entry, or why it cannot be used.
func (b *snapshotBuilder) resolve(e m3u.Entry) (u *url.URL, problem string) {
	address, _, _ := strings.Cut(e.URL, "#") // a list must not set Weir's options
	scheme, _, _ := strings.Cut(address, "://")
	if scheme = strings.ToLower(scheme); scheme == "udp" || scheme == "rtp" {
		return b.resolveUDP(scheme, address)
	}
	u, err := url.Parse(address)
	if err != nil || address == "" {
		return nil, "not a URL"
	}
	isSDP := strings.HasSuffix(u.Path, ".sdp")
	switch isFile := u.Scheme == "file" || u.Scheme == "" && isSDP && path.IsAbs(address); {
	case isFile && isSDP && b.base == nil:
		return &url.URL{Scheme: "file", Path: u.Path}, ""
	case isFile:
		return nil, "local file"
	case u.Scheme == "" && (b.base == nil || !e.HasInfo || strings.ContainsAny(address, ` \<`)):
		return nil, "not a URL"
	case u.Scheme == "":
		u = b.base.ResolveReference(u)
		u.Fragment = "" // a redirect may have given the base one, which would be read as options
	}
	u.RawQuery = strings.ReplaceAll(u.RawQuery, " ", "%20")
	switch {
	case !proxy.Schemes[u.Scheme].Dialed:
		return nil, "unsupported protocol"
	case u.Hostname() == "", strings.Contains(u.Hostname(), ","), !isValidPort(u.Port()):
		return nil, "not a URL"
	case b.base != nil && source.CheckReferral(b.server, literalAddr(u.Hostname())) != nil:
		return nil, "loopback or link-local address" // the balancer checks hostnames when it dials them
	case strings.Contains(u.RequestURI(), "@") && origin.ValidateSource(source.Entry("/a", u.String())) != nil:
		return nil, "the password seems to contain / or ?"
	}
	return u, ""
}

func isValidPort(port string) bool {
	n, err := strconv.ParseUint(port, 10, 16)
	return port == "" || err == nil && n > 0
}

// literalAddr returns the address that host stands for without a DNS lookup, or the zero value.
func literalAddr(host string) netip.Addr {
	if strings.EqualFold(host, "localhost") {
		return netip.IPv6Loopback()
	}
	addr, _ := netip.ParseAddr(host)
	return addr
}

// resolveUDP is resolve for udp:// and rtp://. A fetched list may name groups, but no interface or port of the edge.
func (b *snapshotBuilder) resolveUDP(scheme, address string) (u *url.URL, problem string) {
	in, err := udp.ParseListenURL(address)
	if err != nil {
		return nil, "not a URL"
	}
	if group := in.At.Addr(); b.base != nil {
		if !group.IsMulticast() || group.IsLinkLocalMulticast() || group.IsInterfaceLocalMulticast() {
			return nil, "not a routable multicast group"
		}
		in.Interface = ""
	}
	in.Interface = cmp.Or(in.Interface, b.iface)
	return in.URL(scheme), ""
}

// endpoint returns u with those options of the entry that apply to its protocol.
func (b *snapshotBuilder) endpoint(u *url.URL, e m3u.Entry) source.Endpoint {
	out, scheme := source.Endpoint{URL: u.String()}, proxy.Schemes[u.Scheme]
	if !scheme.Relayable {
		out.Program = e.Program
	}
	if !scheme.HTTP {
		return out
	}
	out.Variants = b.variants
	if agent := b.header.Get("User-Agent"); agent != "" && e.Header["User-Agent"] == "" {
		out.Headers = []string{"User-Agent: " + agent}
	}
	for _, name := range slices.Sorted(maps.Keys(e.Header)) {
		out.Headers = append(out.Headers, name+": "+e.Header[name])
	}
	return out
}

var secretParameter = regexp.MustCompile(`(?i)pass|pwd|token|secret|auth|key`)

// minSecretLength keeps a short query value, as in auth=1, from matching every logo.
const minSecretLength = 4

// secretsOf returns the password of u, and its query values that look like credentials.
func secretsOf(u *url.URL) (secrets []string) {
	if password, _ := u.User.Password(); password != "" {
		secrets = append(secrets, password)
	}
	for name, values := range u.Query() {
		if secretParameter.MatchString(name) && len(values[0]) >= minSecretLength {
			secrets = append(secrets, values[0], url.QueryEscape(values[0]))
		}
	}
	return secrets
}

// publicMetadata removes what viewers must not see: URLs in place of names, and logos that reveal credentials.
func (b *snapshotBuilder) publicMetadata(m source.Metadata) source.Metadata {
	for _, text := range []*string{&m.Name, &m.TVGID, &m.Group} {
		if strings.Contains(*text, "://") {
			*text = ""
		}
	}
	if b.isPrivate(m.Logo) {
		m.Logo = ""
	}
	return m
}

// isPrivate reports whether address is anything but an HTTP URL without credentials.
func (b *snapshotBuilder) isPrivate(address string) bool {
	u, err := url.Parse(address)
	if err != nil || !proxy.Schemes[u.Scheme].HTTP || u.User != nil {
		return true
	}
	hasListSecret := slices.ContainsFunc(b.secrets, func(s string) bool { return strings.Contains(address, s) })
	return hasListSecret || u.RawQuery != "" && secretsOf(u) != nil
}

// maxSlug limits the name in a channel's path, in bytes.
const maxSlug = 100

// slug converts a name to a path element: its words in lower case, joined by hyphens.
func slug(name string) string {
	words := strings.FieldsFunc(strings.ReplaceAll(strings.ToLower(name), "+", " plus "), func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsNumber(r) && !unicode.IsMark(r)
	})
	s := strings.Join(words, "-")
	return strings.ToValidUTF8(s[:min(len(s), maxSlug)], "")
}

// identify distinguishes channels with the same slug. It ignores the URL, which may change with a token.
func identify(m source.Metadata) uint32 {
	return crc32.ChecksumIEEE([]byte(m.Name + "\n" + m.Group + "\n" + m.TVGID))
}

// suffixedPath returns the path of a channel whose plain path belongs to another. No slug contains a tilde.
func (c channel) suffixedPath() string { return fmt.Sprintf("%s~%08x", c.path, c.id) }

// finish gives each channel a unique path. Among channels with the same slug, the plain path stays with the one that
// had it before, or else goes to the lowest ID, so that the order of the list does not matter. Only entries that
// differ in nothing but the URL are numbered in order.
func (b *snapshotBuilder) finish() (*listSnapshot, error) {
	if len(b.channels) == 0 {
		return nil, b.errNoChannels()
	}
	previous := b.previous
	owners := make(map[string]uint32, len(b.channels))
	for _, c := range b.channels {
		if len(previous) > 0 && previous[c.suffixedPath()] != "" {
			continue
		}
		hadPath := func(id uint32) bool {
			return previous[c.path] != "" && identify(source.Parse(previous[c.path]).Metadata) == id
		}
		if id, ok := owners[c.path]; !ok || id != c.id && (hadPath(c.id) || c.id < id && !hadPath(id)) {
			owners[c.path] = c.id
		}
	}
	s, repeats := b.listSnapshot, map[string]int{}
	s.Channels, s.numbers = len(b.channels), map[string]string{}
	s.targets, s.paths = make(map[string]string, s.Channels), make([]string, 0, s.Channels)
	for _, c := range b.channels {
		if id, ok := owners[c.path]; !ok || id != c.id {
			c.path = c.suffixedPath()
		}
		if s.targets[c.path] != "" {
			repeats[c.path]++
			c.path += "~" + strconv.Itoa(repeats[c.path]+1)
		}
		s.targets[c.path], s.paths = c.target, append(s.paths, c.path)
		if c.number != "" {
			s.numbers[c.path] = c.number
		}
	}
	return &s, nil
}

func (b *snapshotBuilder) errNoChannels() error {
	switch {
	case b.Skipped > 0:
		return fmt.Errorf("the list has no usable channel: %d skipped, first %s", b.Skipped, b.SkippedLines[0])
	case b.Filtered > 0:
		return fmt.Errorf("none of the list's %d entries is in a selected group", b.Filtered)
	}
	return errors.New("the list is empty")
}
