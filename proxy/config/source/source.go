// Package source defines the configuration of a live source, as the YAML file, the admin API and channel lists give it.
//
// All of them convert it to a target: the text URL#option,option that follows PATH= in -source. The balancer validates
// targets, and the sources file stores them.
package source

import (
	"errors"
	"net/url"
	"strings"
	"unicode/utf8"

	"weir/proxy/config/pathrule"
)

// Config configures the source of one stream.
type Config struct {
	Endpoint // the preferred URL
	Metadata
	TrackOptions
	Always   bool       `json:"always"`             // pull without viewers
	Fallback bool       `json:"fallback,omitempty"` // the path accepts publishers, and the source plays without one
	Backups  []Endpoint `json:"backups,omitempty"`  // in order of preference

	Timeshift string `json:"timeshift,omitempty"` // see ParseTimeshift; empty leaves the window to -timeshift
}

// Metadata describes a stream in pages and channel lists. Viewers may see it.
type Metadata struct {
	Name  string `json:"name,omitempty"` // display name
	Logo  string `json:"logo,omitempty"` // URL of an image
	Group string `json:"group,omitempty"`
	TVGID string `json:"tvg_id,omitempty"` // the channel's ID in an XMLTV guide
}

// An Endpoint is one URL of a source, with the options that apply only to that URL.
type Endpoint struct {
	URL          string   `json:"url,omitempty"`       // with credentials; it may end in #options of its own
	Transport    string   `json:"transport,omitempty"` // for RTSP: tcp, udp or auto; empty means -splitter.transport
	Max          int      `json:"max,omitempty"`       // session limit
	Program      int      `json:"program,omitempty"`   // of a multi-program transport stream
	Variants     int      `json:"variants,omitempty"`  // the most variants of an HLS source to pull
	Probe        string   `json:"probe,omitempty"`
	Interface    string   `json:"interface,omitempty"`
	CA           string   `json:"ca,omitempty"`
	Fingerprint  string   `json:"fingerprint,omitempty"`
	Headers      []string `json:"headers,omitempty"`  // each as "Name: value"
	PageURL      string   `json:"page_url,omitempty"` // the pageUrl of RTMP's connect command
	SWFURL       string   `json:"swf_url,omitempty"`  // its swfUrl
	AllowsWrites bool     `json:"writes,omitempty"`   // any viewer's writes get the credentials in URL
}

// Options declares the options of a source, in the order in which Target writes them. The balancer adds the checks that
// depend on the URL.
func (c *Config) Options() pathrule.Options {
	text, list := pathrule.String, pathrule.Strings
	return pathrule.Options{
		{Name: "always", Kind: pathrule.Switch, Value: pathrule.Bool(&c.Always), Help: "pull without viewers"},
		{Name: "fallback", Kind: pathrule.Switch, Value: pathrule.Bool(&c.Fallback), Help: "yield to publishers"},
		{Name: "name", Value: text(&c.Name), Check: checkLine, Arg: "TEXT"},
		{Name: "logo", Value: text(&c.Logo), Check: checkLine, Arg: "URL"},
		{Name: "group", Value: text(&c.Group), Check: checkLine, Arg: "TEXT"},
		{Name: "tvg-id", Key: "tvg_id", Value: text(&c.TVGID), Check: checkLine, Arg: "ID"},
		{Name: "transport", Value: text(&c.Transport), Arg: "tcp|udp|auto"},
		{
			Name: "probe", Value: text(&c.Probe),
			Arg: "CHECK", Help: "tcp, rtsp, rtmp, describe:/path, http:/path[=200-399], hls:/path or off",
		},
		{Name: "interface", Value: text(&c.Interface), Arg: "NAME"},
		{Name: "ca", Value: text(&c.CA), Arg: "FILE"},
		{Name: "fingerprint", Value: text(&c.Fingerprint), Arg: "SHA256"},
		{Name: "lang", Value: text(&c.Lang), Check: checkLanguage, Arg: "de", Help: "the default audio"},
		{Name: "timeshift", Value: text(&c.Timeshift), Check: checkTimeshift, Arg: "DURATION"},
		{Name: "max", Value: pathrule.Count(&c.Max, 1e6), Arg: "SESSIONS"},
		{Name: "program", Value: pathrule.Count(&c.Program, 65535), Arg: "N"},
		{Name: "variants", Value: pathrule.Count(&c.Variants, 8), Arg: "N", Help: "of HLS to pull; default 8"},
		{Name: "header", Key: "headers", Kind: pathrule.Headers, Value: list(&c.Headers), Arg: "Name: value"},
		{Name: "page-url", Key: "page_url", Value: text(&c.PageURL), Arg: "URL", Help: "RTMP's pageUrl"},
		{Name: "swf-url", Key: "swf_url", Value: text(&c.SWFURL), Arg: "URL", Help: "RTMP's swfUrl"},
		{Name: "writes", Kind: pathrule.Switch, Value: pathrule.Bool(&c.AllowsWrites), Help: "any viewer may talk back"},
		{
			Name: "audio", Kind: pathrule.List, Value: list(&c.Audio), Check: checkAudio,
			Arg: "2:es", Help: "the language of a track, or off",
		},
		{Name: "captions", Kind: pathrule.List, Value: list(&c.Captions), Check: checkCaptions, Arg: "CC3:es"},
		{
			Name: "backup", Key: "backups", Kind: pathrule.List, Value: (*backupList)(&c.Backups),
			Arg: "URL", Nested: endpointOptions,
		},
	}
}

// endpointOptions are the options that set a field of Endpoint.
var endpointOptions = []string{
	"transport", "max", "program", "variants", "probe", "interface", "ca", "fingerprint", "header", "page-url",
	"swf-url", "writes",
}

func checkLine(text string) error {
	isControl := func(r rune) bool { return r < ' ' || r == 0x7f }
	if strings.ContainsFunc(text, isControl) || !utf8.ValidString(text) {
		return errors.New("must be one line of UTF-8 text")
	}
	return nil
}

// A backupList is the pathrule.Value of the option backup, whose values are targets themselves.
type backupList []Endpoint

func (l *backupList) Set(target string) error {
	*l = append(*l, Parse(target).Endpoint)
	return nil
}

func (l *backupList) Values() (targets []string) {
	for _, e := range *l {
		targets = append(targets, Config{Endpoint: e}.Target())
	}
	return targets
}

// Parse returns the configuration that a target describes. It ignores errors, which the balancer reports.
func Parse(target string) Config {
	address, options, _ := strings.Cut(target, "#")
	if options == "" {
		return Config{Endpoint: Endpoint{URL: address}}
	}
	c := &Config{Endpoint: Endpoint{URL: address}}
	c.Options().Extract(options)
	return *c
}

// Target returns the configuration as URL#options. It contains the credentials.
func (c Config) Target() string { return WithOptions(c.URL, c.Options().Format()) }

// WithOptions appends options to a target. It leaves out those that the target already has with the same value.
func WithOptions(target string, options []string) string {
	target, inline, _ := strings.Cut(target, "#")
	all := inline
	for _, o := range options {
		if !strings.Contains(","+inline+",", ","+o+",") {
			all += "," + o
		}
	}
	if all = strings.TrimPrefix(all, ","); all == "" {
		return target
	}
	return target + "#" + all
}

// Entry formats a stream's canonical path and its target as a value of -source.
func Entry(path, target string) string {
	return strings.ReplaceAll((&url.URL{Path: path}).EscapedPath(), "=", "%3D") + "=" + target
}

// A FailoverOrigin is one address at which a source with backups can be pulled.
type FailoverOrigin struct {
	Name        string // for proxy.DialRequest
	Rank        int    // 0 for the preferred URL, 1 for the first backup, and so on
	Server      string // the address that is dialed, which several URLs may share
	IsDown      bool   // it fails its health checks
	IsExclusive bool   // the URL has max=1, so its server is assumed to allow only one connection
}
