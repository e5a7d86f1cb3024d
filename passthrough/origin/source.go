package origin

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"weir/passthrough/health"
	"weir/proxy"
	"weir/proxy/sdp"
	"weir/proxy/textfile"
	"weir/proxy/udp"
)

// parseSource parses PATH=URL#options. The source's name is only its address, because some cameras put the password in
// the path.
func parseSource(raw string) (*originConfig, []error) {
	path, target, ok := strings.Cut(raw, "=")
	if !ok || path == "" {
		return nil, []error{errors.New("must be PATH=URL")}
	}
	path, err := proxy.CleanPath(path)
	if err != nil {
		return nil, []error{err}
	}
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
	case known:
		read = parseUDPSource
	default:
		return nil, []error{schemeError(slices.Collect(maps.Keys(proxy.Schemes)))}
	}
	s, problems := read(target)
	if s == nil {
		return nil, problems
	}
	s.source = path
	return s, append(problems, s.finishSource()...)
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

// parseFileSource parses the URL and options of an SDP file source, and validates the file.
func parseFileSource(raw string) (*originConfig, []error) {
	raw, options, _ := strings.Cut(raw, "#")
	u, err := url.Parse(raw)
	if err != nil || u.Host != "" || u.Path == "" {
		return nil, []error{errors.New("must be the absolute path of an SDP file, as in file:///etc/weir/one.sdp")}
	}
	s := &originConfig{url: u, weight: 1}
	problems := s.readOptions(options)
	text, err := textfile.ReadFile(u.Path, textfile.SmallLimit)
	if err == nil {
		_, err = sdp.ParseFile(textfile.Clean(text))
	}
	if err != nil {
		problems = append(problems, err)
	}
	return s, problems
}

// finishSource applies the checks and defaults that are specific to -source.
func (c *originConfig) finishSource() (problems []error) {
	if c.name = c.hostport(); c.url.Scheme == "file" {
		c.name = c.url.Path
	}
	for _, name := range []string{"weight", "path"} {
		if slices.Contains(c.given, name) {
			problems = append(problems, fmt.Errorf("%s: only valid for -origin", name))
		}
	}
	return problems
}

func (c *originConfig) isRTSP() bool { return proxy.Schemes[c.url.Scheme].Relayable }

// isDialed reports whether the balancer connects to a server. If not, the source pushes datagrams to the edge.
func (c *originConfig) isDialed() bool { return proxy.Schemes[c.url.Scheme].Dialed }

// setInterface sets the network interface on which a multicast group is joined.
func (c *originConfig) setInterface(value string) error {
	switch {
	case c.isDialed():
		return errors.New("only for udp://, rtp:// and SDP files")
	case value == "":
		return errors.New("must be the name of an interface, or its address")
	}
	query := c.url.Query()
	query.Set("interface", value)
	c.url.RawQuery = query.Encode()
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

// passiveLink returns a link without a connection, for a source that pushes datagrams to the edge. The link's Fail
// function updates the source's health as the result of a dial would.
func (b *Balancer) passiveLink(o *origin, path string) *proxy.Link {
	release, _ := o.tryAcquire(true)
	link := b.newLink(nil, release, o, path)
	link.Fail = func(err error) { b.recordDial(o, err, true) }
	return link
}

// NonRelayableSources returns the paths of the sources that are not RTSP servers, and therefore need the splitter.
func (o Options) NonRelayableSources() (paths []string) {
	configs, _ := o.sources() // Validate reports the errors
	for _, s := range configs {
		if s != nil && !s.isRTSP() {
			paths = append(paths, s.source)
		}
	}
	return paths
}
