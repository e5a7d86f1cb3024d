package catalog

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/net/http/httpguts"

	"weir/passthrough/health"
	"weir/proxy"
	"weir/proxy/config/pathrule"
	"weir/proxy/config/source"
	"weir/proxy/protocol/s3"
	"weir/proxy/sys/egress"
)

// A role is the place of a URL in the configuration, which decides the options that it may have.
type role int

const (
	originRole role = iota
	sourceRole
	backupRole // of a source
)

// maxWeight is the largest weight that -origin accepts.
const maxWeight = 1000

// An optionReader binds options to an entry.
type optionReader struct {
	entry  *Entry
	config source.Config
	paths  []string // as they were given
}

// sourceOptions returns the options of package source, with the checks that depend on the URL.
func (r *optionReader) sourceOptions() pathrule.Options {
	c, all := r.entry, r.config.Options()
	all.Find("transport").Check = c.setTransport
	all.Find("probe").Check = c.setProbe
	all.Find("interface").Check = c.setInterface
	all.Find("ca").Check = c.trust.readCA
	all.Find("fingerprint").Check = c.trust.readFingerprint
	all.Find("program").Check = func(string) error { return c.setProgram(r.config.Program) }
	all.Find("header").Check = c.addHeader
	all.Find("page-url").Check = c.checkConnectURL
	all.Find("swf-url").Check = c.checkConnectURL
	all.Find("backup").Check = c.addBackup
	return all
}

// originOptions returns the options of an origin, which include some of sourceOptions.
func (r *optionReader) originOptions(ofSource pathrule.Options) pathrule.Options {
	c := r.entry
	return slices.Concat(pathrule.Options{
		{Name: "weight", Value: pathrule.Count(&c.Weight, maxWeight), Arg: "N"},
		{Name: "backup", Kind: pathrule.Lax, Value: pathrule.Func(c.setBackup)},
		{
			Name: "path", Key: "paths", Kind: pathrule.List, Value: pathrule.Strings(&r.paths), Check: c.addPath,
			Arg: "/prefix/",
		},
		{Name: "strip", Kind: pathrule.Switch, Value: pathrule.Bool(&c.StripsPrefix), Help: "remove that prefix"},
		{
			Name: "fallback", Value: pathrule.Func(c.setFallback), Arg: "/FILE",
			Help: "a folder's page for paths that nothing has",
		},
		{
			Name: "writes", Kind: pathrule.Switch, Value: pathrule.Bool(&c.AllowsWrites),
			Help: "any client's writes get the edge's credentials",
		},
		{Name: "s3", Value: pathrule.Func(c.setBucket), Arg: "REGION", Help: "sign for a private bucket"},
		{Name: "proxy", Kind: pathrule.Switch, Value: pathrule.Func(c.setProxy), Help: "use HTTP(S)_PROXY"},
	}, ofSource.Select("max", "ca", "fingerprint", "header", "probe", "page-url", "swf-url"))
}

// options returns the options of a role. Those of the other roles fail with an explanation.
func (r *optionReader) options(as role) pathrule.Options {
	ofSource := r.sourceOptions()
	ofOrigin := r.originOptions(ofSource)
	switch as {
	case originRole:
		return ofOrigin.Rejecting(ofSource, "only valid for -source")
	case backupRole:
		ofBackup := ofSource.Select(ofSource.Find("backup").Nested...)
		ofSource = ofBackup.Rejecting(ofSource, "only valid for the source itself")
	}
	return ofSource.Rejecting(ofOrigin, "only valid for -origin")
}

// readOptions applies the text after the # of the entry's URL.
func (c *Entry) readOptions(text string, as role) []error {
	c.Probe = c.defaultProbe(as)
	r := optionReader{entry: c}
	var problems []error
	if text != "" { // the tables cost more than all the rest of a source
		problems = r.options(as).Parse(text)
	}
	c.Max, c.Variants, c.Always = r.config.Max, r.config.Variants, c.Always || r.config.Always
	c.PageURL, c.SWFURL = r.config.PageURL, r.config.SWFURL
	c.AllowsWrites = c.AllowsWrites || r.config.AllowsWrites
	if r.config.AllowsWrites && !c.IsRTSP() {
		problems = append(problems, errors.New("writes: only for rtsp:// and rtsps://"))
	}
	if r.config.Fallback && slices.Contains(r.config.Audio, "off") {
		problems = append(problems, errors.New("fallback: not valid with audio=off, which would mute publishers"))
	}
	if err := c.trust.check(c.IsTLS()); err != nil {
		problems = append(problems, err)
	}
	return problems
}

// setBackup makes an origin a backup.
func (c *Entry) setBackup(value string) error {
	if value != "" {
		return errors.New("takes no value for an -origin")
	}
	c.Rank = 1
	return nil
}

func (c *Entry) setBucket(region string) (err error) {
	c.Bucket, err = s3.New(c.URL, region)
	return err
}

func (c *Entry) setProxy(string) (err error) {
	c.UsesProxy = true
	c.Proxy, err = egress.For(c.URL)
	return err
}

// addBackup adds a backup to a source.
func (c *Entry) addBackup(target string) error {
	c.backups = append(c.backups, target)
	return nil
}

func (c *Entry) addPath(value string) error {
	path, err := proxy.CleanPath((&url.URL{Path: value}).EscapedPath())
	if err != nil || !strings.HasPrefix(value, "/") {
		return errors.New("must be a path like /vod/")
	}
	if slices.Contains(c.Paths, path) {
		return errors.New("duplicate path")
	}
	c.Paths = append(c.Paths, path)
	return nil
}

// hopByHopHeaders lists the connection-level headers that the header= option must not set.
var hopByHopHeaders = []string{
	"Connection", "Content-Length", "Keep-Alive", "Te", "Trailer", "Transfer-Encoding", "Upgrade",
}

func (c *Entry) addHeader(value string) error {
	name, content, ok := strings.Cut(value, ":")
	name, content = http.CanonicalHeaderKey(strings.TrimSpace(name)), strings.Trim(content, " \t")
	switch {
	case !c.IsHTTP():
		return errors.New("only for http:// and https://")
	case !ok || !httpguts.ValidHeaderFieldName(name) || strings.ContainsFunc(content, isControl):
		return errors.New("must be Name: value")
	case slices.Contains(hopByHopHeaders, name):
		return errors.New("hop-by-hop headers cannot be set")
	}
	if c.Header == nil {
		c.Header = http.Header{}
	}
	c.Header.Add(name, content)
	return nil
}

// checkConnectURL checks the pageUrl or swfUrl of RTMP's connect command.
func (c *Entry) checkConnectURL(value string) error {
	const maxLength = 2 << 10
	switch {
	case c.Protocol() != "rtmp":
		return errors.New("only for rtmp:// and rtmps://")
	case value == "", len(value) > maxLength, strings.ContainsFunc(value, isControl):
		return fmt.Errorf("must be a URL of at most %d bytes", maxLength)
	}
	return nil
}

func isControl(r rune) bool { return r < ' ' || r == 0x7f }

func (c *Entry) setProbe(value string) error {
	if value == "off" {
		c.Probe = health.Probe{Kind: value}
		return nil
	}
	p, err := health.ParseProbe(value)
	if err != nil {
		return err
	}
	if !c.IsDialed() {
		return errors.New("this source has no server to probe")
	}
	if !p.AppliesTo(c.Protocol()) {
		return fmt.Errorf("the %s probe does not apply to %s://", p.Kind, c.URL.Scheme)
	}
	c.Probe = p
	return nil
}

// setInterface sets the network interface on which a multicast group is joined.
func (c *Entry) setInterface(value string) error {
	switch {
	case c.IsDialed(), c.URL.Scheme == "srt":
		return errors.New("only for udp://, rtp:// and SDP files")
	case value == "":
		return errors.New("must be the name of an interface, or its address")
	}
	query := c.URL.Query()
	query.Set("interface", value)
	c.URL.RawQuery = query.Encode()
	return nil
}

// setTransport sets how media is pulled from an RTSP server.
func (c *Entry) setTransport(value string) error {
	switch {
	case !c.IsRTSP():
		return errors.New("only for rtsp:// and rtsps://")
	case value != "tcp" && value != "udp" && value != "auto":
		return errors.New("must be tcp, udp or auto")
	}
	c.Transport = value
	return nil
}

// setProgram selects one program of a multi-program transport stream. The number is stored in the URL fragment, which
// the demuxer reads and the server never sees.
func (c *Entry) setProgram(n int) error {
	if c.IsRTSP() {
		return errors.New("not for rtsp://")
	}
	c.URL.Fragment = "program=" + strconv.Itoa(n)
	return nil
}

// defaultProbe returns the health check to use if there is no probe= option.
func (c *Entry) defaultProbe(as role) health.Probe {
	switch {
	case c.IsRTSP(), as == originRole:
		return health.DefaultProbe(c.Protocol())
	case c.IsDialed():
		return health.Probe{Kind: "tcp"}
	}
	return health.Probe{Kind: "off"}
}
