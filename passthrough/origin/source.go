package origin

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"

	"weir/passthrough/health"
	"weir/proxy"
	"weir/proxy/sdp"
	"weir/proxy/source"
	"weir/proxy/textfile"
	"weir/proxy/udp"
)

// maxBackups limits the backup URLs of one source.
const maxBackups = 15

// parseSource parses PATH=URL#options. It returns an entry for the URL and one for each backup, or nil if the URL is
// invalid.
func parseSource(raw string) ([]*originConfig, []error) {
	path, target, ok := strings.Cut(raw, "=")
	if !ok || path == "" {
		return nil, []error{errors.New("must be PATH=URL")}
	}
	path, err := proxy.CleanPath(path)
	if err != nil {
		return nil, []error{err}
	}
	first, problems := parseTarget(path, target)
	if first == nil {
		return nil, problems
	}
	if len(first.backups) > maxBackups {
		return nil, append(problems, fmt.Errorf("backup: a source can have at most %d", maxBackups))
	}
	first.raw = raw
	all := []*originConfig{first}
	for i, target := range first.backups {
		s, errs := parseTarget(path, target)
		if s != nil {
			s.raw, s.rank = target, i+1
			s.name += fmt.Sprintf(" (backup %d)", s.rank) // it may be at the same server
			all = append(all, s)
			errs = append(errs, s.forbid("only valid for the source itself", append(sourceOptions, "backup")...)...)
		}
		for _, err := range errs {
			problems = append(problems, fmt.Errorf("backup %d: %w", i+1, err))
		}
	}
	return all, problems
}

// parseTarget parses one URL#options of the source at path. The entry's name is only its address, because some cameras
// put the password in the path.
func parseTarget(path, target string) (*originConfig, []error) {
	if strings.HasPrefix(target, "/") {
		target = "file://" + target
	}
	if !strings.Contains(target, "://") {
		err := missingScheme(target)
		if errors.Is(err, errNoScheme) { // most sources are RTSP cameras
			err = errors.New("rtsp:// is missing before the host, or http:// for a radio station")
		}
		return nil, []error{err}
	}
	read := parseConfig
	name, _, _ := strings.Cut(target, "://")
	switch _, known := proxy.Schemes[name]; {
	case proxy.Schemes[strings.ToLower(name)].Port != "":
	case name == "file":
		read = parseFileSource
	case name == "srt":
		read = parseSRTSource
	case known:
		read = parseUDPSource
	default:
		return nil, []error{schemeError(slices.Collect(maps.Keys(proxy.Schemes)))}
	}
	s, problems := read(target)
	if s == nil {
		return nil, problems
	}
	if s.source, s.name = path, s.hostport(); s.url.Scheme == "file" {
		s.name = s.url.Path
	}
	return s, append(problems, s.forbid("only valid for -origin", "weight", "path")...)
}

// parseUDPSource parses the URL and options of a udp:// or rtp:// source.
func parseUDPSource(raw string) (*originConfig, []error) {
	raw, options, _ := strings.Cut(raw, "#")
	in, err := udp.ParseListenURL(raw)
	if err != nil {
		return nil, []error{err}
	}
	scheme, _, _ := strings.Cut(raw, "://")
	s := &originConfig{url: in.URL(scheme), port: strconv.Itoa(int(in.At.Port())), weight: 1}
	return s, s.readOptions(options)
}

// parseSRTSource parses the URL and options of an srt:// source. One that listens is always on, since its encoder cannot
// wait for a viewer.
func parseSRTSource(raw string) (*originConfig, []error) {
	raw, options, _ := strings.Cut(raw, "#")
	u, err := url.Parse(raw)
	if err != nil {
		return nil, []error{errors.New("not a URL")}
	}
	srt, err := source.ParseSRT(u)
	if err != nil {
		return nil, []error{err}
	}
	u.RawQuery = cmp.Or(u.RawQuery, "transtype=live") // a pull puts the viewer's query in place of an empty one
	s := &originConfig{url: u, port: u.Port(), weight: 1, always: srt.Listens}
	return s, s.readOptions(options)
}

// parseFileSource parses the URL and options of an SDP file source, and validates the file.
func parseFileSource(raw string) (*originConfig, []error) {
	raw, options, _ := strings.Cut(raw, "#")
	u, err := url.Parse(raw)
	if err != nil || u.Host != "" || u.Path == "" {
		return nil, []error{errors.New("must be the absolute path of an SDP file, as in file:///etc/weir/one.sdp")}
	}
	s := &originConfig{url: u, weight: 1}
	problems := s.readOptions(options)
	text, err := readRegularFile(u.Path)
	if err == nil {
		_, err = sdp.ParseFile(text)
	}
	if err != nil && bytes.Contains(text, []byte("#EXTINF")) {
		err = errors.New("this is not an SDP file; use -m3u for a channel list")
	}
	if err != nil {
		problems = append(problems, err)
	}
	return s, problems
}

// readRegularFile returns the text of a file that an option names. It refuses pipes and devices, since reading them
// might never finish.
func readRegularFile(name string) ([]byte, error) {
	if info, err := os.Stat(name); err != nil {
		return nil, err
	} else if !info.Mode().IsRegular() {
		return nil, errors.New("not a file")
	}
	text, err := textfile.ReadFile(name, textfile.SmallLimit)
	return textfile.Clean(text), err
}

func (c *originConfig) isRTSP() bool { return proxy.Schemes[c.url.Scheme].Relayable }

// isDialed reports whether the balancer connects to a server. If not, the source comes in UDP datagrams.
func (c *originConfig) isDialed() bool { return proxy.Schemes[c.url.Scheme].Dialed }

// setInterface sets the network interface on which a multicast group is joined.
func (c *originConfig) setInterface(value string) error {
	switch {
	case c.isDialed(), c.url.Scheme == "srt":
		return errors.New("only for udp://, rtp:// and SDP files")
	case value == "":
		return errors.New("must be the name of an interface, or its address")
	}
	query := c.url.Query()
	query.Set("interface", value)
	c.url.RawQuery = query.Encode()
	return nil
}

// setTransport sets how media is pulled from an RTSP server.
func (c *originConfig) setTransport(value string) error {
	switch {
	case !c.isRTSP():
		return errors.New("only for rtsp:// and rtsps://")
	case value != "tcp" && value != "udp" && value != "auto":
		return errors.New("must be tcp, udp or auto")
	}
	c.transport = value
	return nil
}

// setProgram selects one program of a multi-program transport stream. The number is stored in the URL fragment, which
// the demuxer reads and the server never sees.
func (c *originConfig) setProgram(value string) error {
	if c.isRTSP() {
		return errors.New("not for rtsp://")
	}
	n, err := parseCount(value, 65535)
	if err == nil {
		c.url.Fragment = "program=" + strconv.Itoa(n)
	}
	return err
}

// defaultProbe returns the health check to use if there is no probe= option.
func (c *originConfig) defaultProbe() health.Probe {
	switch {
	case c.isRTSP():
		return health.Probe{Kind: "rtsp"}
	case c.isDialed():
		return health.Probe{Kind: "tcp"}
	}
	return health.Probe{Kind: "off"}
}

// errNotRelayed is returned when the relay dials a source that is not an RTSP server.
var errNotRelayed = errors.New("the source is not an RTSP server; add splitter to -mode")

// NonRelayableSources returns the paths of the sources that are not RTSP servers, and therefore need the splitter.
func (o Options) NonRelayableSources() (paths []string) {
	configs, _ := o.sources() // Validate reports the errors
	for _, s := range configs {
		if !s.isRTSP() {
			paths = append(paths, s.source)
		}
	}
	return slices.Compact(paths)
}

// SourceTarget returns the URL and options of the source at path, credentials included, or "" if there is none.
// source.Parse takes it apart.
func (b *Balancer) SourceTarget(path string) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	if p := b.table.sources[path]; p != nil {
		_, target, _ := strings.Cut(p.configs[0].raw, "=")
		return target
	}
	return b.table.listed[path]
}

// SourceOrigins returns the origins of the source at path in order of preference, or nil unless it has backups.
func (b *Balancer) SourceOrigins(path string) (all []source.FailoverOrigin) {
	b.activateListed(path) //nolint:errcheck // DialRTSP reports it
	b.mu.Lock()
	defer b.mu.Unlock()
	if p := b.table.sources[path]; p != nil && len(p.configs) > 1 {
		for _, o := range p.origins {
			all = append(all, source.FailoverOrigin{
				Name: o.name, Rank: o.rank, Server: o.server(), IsDown: o.health.Down, IsExclusive: o.max == 1,
			})
		}
	}
	return all
}

// server identifies the server that o connects to. A URL that is not dialed shares its server with no other.
func (o *origin) server() string {
	if !o.isDialed() {
		return o.name
	}
	return o.addr
}
