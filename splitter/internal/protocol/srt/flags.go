package srt

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"net/url"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/config/source"
	"weir/proxy/monitor/stream"
)

// Flags are the values of the -srt.* flags.
type Flags struct {
	Latency     time.Duration // 0 for the default
	IsImmediate bool
	Passphrases string // see ParsePassphrases
	Default     string // the stream ID of callers without one
}

// Declare declares the flags.
func (f *Flags) Declare(fs *flag.FlagSet) {
	fs.DurationVar(&f.Latency, "srt.latency", source.DefaultSRTLatency,
		"the delay within which the connections of -srt repair losses, from 20ms to 10s. It should be at least four "+
			"round-trip times. A client may ask for more")
	fs.BoolVar(&f.IsImmediate, "srt.immediate", false,
		"pass on the packets of -srt publishers as soon as they are in order, and not after the latency. Each repair "+
			"then pauses the stream")
	fs.StringVar(&f.Default, "srt.default", "",
		"`read:PATH` is the stream ID of a caller that sends none. It cannot publish or carry credentials. Empty "+
			"refuses such callers")
	fs.Var((*passphraseList)(&f.Passphrases), "srt.passphrase",
		"`PATH=PASSPHRASE` requires AES encryption from the publishers and viewers of -srt at and below PATH; "+
			"repeatable. The longest PATH applies, and may have several passphrases, each of 10 to 80 bytes")
}

// Validate returns all invalid values in one error.
func (f *Flags) Validate() error {
	var errs []error
	if _, err := ParsePassphrases(f.Passphrases); err != nil {
		errs = append(errs, fmt.Errorf("-srt.passphrase %w", err))
	}
	if err := source.CheckSRTLatency(f.Latency); err != nil && f.Latency != 0 {
		errs = append(errs, fmt.Errorf("-srt.latency %v: %w", f.Latency, err))
	}
	if f.Default != "" && !isPlainReadID(f.Default) { // it may hold a password, so it is not quoted
		errs = append(errs, errors.New("-srt.default: must be read:PATH, without credentials or a query"))
	}
	return errors.Join(errs...)
}

// isPlainReadID reports whether a stream ID only names a stream to play.
func isPlainReadID(id string) bool {
	path, isRead := strings.CutPrefix(id, "read:")
	_, err := parseStreamID(proxy.Viewer{}, id)
	return isRead && err == nil && !strings.ContainsAny(path, ":?#")
}

// Apply returns cfg with the values of the flags, which must be valid.
func (f *Flags) Apply(cfg Config) Config {
	cfg.Latency = cmp.Or(f.Latency, source.DefaultSRTLatency)
	cfg.IsImmediate = f.IsImmediate
	cfg.DefaultID = f.Default
	cfg.Passphrases, _ = ParsePassphrases(f.Passphrases)
	return cfg
}

// A passphraseList is a repeatable flag.
type passphraseList string

// String implements flag.Value. It leaves out the passphrases.
func (l *passphraseList) String() string { return RedactPassphrases(string(*l)) }

// Set implements flag.Value.
func (l *passphraseList) Set(s string) error {
	*l += passphraseList(s + "\n")
	return nil
}

// PlaybackURL returns the URL that plays a stream from the listener at host.
func PlaybackURL(host string, k stream.Key) string {
	if strings.ContainsAny(k.Path, "%?:+") {
		// Only some clients decode the stream ID of a URL, which changes the meaning of these characters. If the whole
		// ID is escaped, parseStreamID sees whether the client has decoded it.
		id := strings.TrimSuffix("read:"+escapeAll(k.Path[1:])+":"+k.Query, ":")
		return "srt://" + host + "?streamid=" + escapeAll(id)
	}
	id := strings.TrimSuffix("read:"+(&url.URL{Path: k.Path[1:]}).EscapedPath()+":"+k.Query, ":")
	return "srt://" + host + "?streamid=" + strings.ReplaceAll(id, "&", "%26")
}

// escapeAll escapes everything but slashes and the unreserved characters (RFC 3986 §2.3).
func escapeAll(s string) string {
	return strings.NewReplacer("+", "%20", "%2F", "/").Replace(url.QueryEscape(s))
}
