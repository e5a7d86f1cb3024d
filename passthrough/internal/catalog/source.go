package catalog

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"weir/proxy"
	"weir/proxy/config/source"
	"weir/proxy/format/sdp"
	"weir/proxy/sys/host"
	"weir/proxy/sys/textfile"
	"weir/proxy/sys/udp"
)

// maxBackups limits the backup URLs of one source.
const maxBackups = 15

// parseSource parses PATH=URL#options. It returns an entry for the URL and one for each backup, or nil if the URL is
// invalid.
func parseSource(raw string) ([]*Entry, []error) {
	path, target, ok := strings.Cut(raw, "=")
	if !ok || path == "" {
		return nil, []error{errors.New("must be PATH=URL")}
	}
	path, err := proxy.CleanPath(path)
	if err != nil {
		return nil, []error{err}
	}
	first, problems := parseTarget(path, target, sourceRole)
	if first == nil {
		return nil, problems
	}
	if len(first.backups) > maxBackups {
		return nil, append(problems, fmt.Errorf("backup: a source can have at most %d", maxBackups))
	}
	first.Raw = raw
	all := []*Entry{first}
	for i, target := range first.backups {
		s, errs := parseTarget(path, target, backupRole)
		if s != nil {
			s.Raw, s.Rank = target, i+1
			s.Name += fmt.Sprintf(" (backup %d)", s.Rank) // it may be at the same server
			all = append(all, s)
		}
		for _, err := range errs {
			problems = append(problems, fmt.Errorf("backup %d: %w", i+1, err))
		}
	}
	return all, problems
}

// parseTarget parses one URL#options of the source at path. The entry's name is only its address, because some cameras
// put the password in the path.
func parseTarget(path, target string, as role) (*Entry, []error) {
	if err := findCommonMistake(target); err != nil {
		return nil, []error{err}
	}
	if file, _ := host.FilePath(target); filepath.IsAbs(file) && !strings.HasPrefix(target, "file:") {
		target = "file:///" + strings.TrimPrefix(file, "/")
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
	s, problems := read(target, as)
	if s == nil {
		return nil, problems
	}
	s.Source, s.Name = path, s.HostPort()
	if s.URL.Scheme == "file" {
		s.Name = s.URL.Path
	}
	return s, problems
}

// parseUDPSource parses the URL and options of a udp:// or rtp:// source.
func parseUDPSource(raw string, as role) (*Entry, []error) {
	raw, options, _ := strings.Cut(raw, "#")
	in, err := udp.ParseListenURL(raw)
	if err != nil {
		return nil, []error{err}
	}
	scheme, _, _ := strings.Cut(raw, "://")
	s := &Entry{URL: in.URL(scheme), Port: strconv.Itoa(int(in.At.Port())), Weight: 1}
	return s, s.readOptions(options, as)
}

// parseSRTSource parses the URL and options of an srt:// source. One that listens is always on, since its encoder
// cannot wait for a viewer.
func parseSRTSource(raw string, as role) (*Entry, []error) {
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
	s := &Entry{URL: u, Port: u.Port(), Weight: 1, Always: srt.Listens}
	return s, s.readOptions(options, as)
}

// parseFileSource parses the URL and options of an SDP file source, and validates the file.
func parseFileSource(raw string, as role) (*Entry, []error) {
	raw, options, _ := strings.Cut(raw, "#")
	u, err := url.Parse(raw)
	if err != nil || u.Host != "" || u.Path == "" {
		return nil, []error{errors.New("must be the absolute path of an SDP file, as in file:///etc/weir/one.sdp")}
	}
	s := &Entry{URL: u, Weight: 1}
	problems := s.readOptions(options, as)
	file, _ := host.FilePath(u.Path)
	text, err := readRegularFile(file)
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

// ParseSources parses the -source entries, in order. Each is followed by its backups.
func ParseSources(raws []string) (configs []*Entry, err error) {
	var errs []error
	seen := map[string]bool{}
	for _, raw := range raws {
		urls, problems := parseSource(raw)
		if urls != nil {
			if seen[urls[0].Source] {
				problems = append(problems, errors.New("the path is given twice"))
			}
			seen[urls[0].Source] = true
		}
		for _, err := range problems {
			errs = append(errs, fmt.Errorf("-source %s: %w", redactSource(raw), err))
		}
		configs = append(configs, urls...)
	}
	return configs, errors.Join(errs...)
}

// commonMistakes are the targets of a source for which the parser's own error would name the wrong cause. No error
// quotes the target, which may have a password.
var commonMistakes = []struct {
	pattern *regexp.Regexp
	message string
}{
	{
		regexp.MustCompile(`^(ffmpeg|exec):[^@]*(://|$)`), // go2rtc's; with credentials after it, it is a user name
		"Weir does not transcode or run commands; remove the entry, or let ffmpeg publish to a -publish path",
	},
	{regexp.MustCompile(`^publisher$`), "a path that an encoder publishes to belongs in -publish"}, // MediaMTX's
	{
		regexp.MustCompile(`(?i)^(file://)?(\.*|[\w-]+)(/[^#]*)?\.(mp4|m4v|mov|mkv|webm|flv|ts)(#|$)`),
		"a media file is not a live source; serve it with -vod, and loop it with -channel",
	},
	{regexp.MustCompile(`^\.\.?/`), "an SDP file needs an absolute path, and a folder of videos belongs in -vod"},
	{
		// In rtsp://admin:12/ab@host, the user name and the start of the password are a valid host and port. A path may
		// contain @ too, so this takes a common user name in place of the host, or an IPv4 address after the @.
		// That must be unicast, since udpxy has paths such as /udp/@239.1.1.1:1234.
		regexp.MustCompile(`(?i)^(rtsp|rtmp|http)s?://((admin|administrator|root|user|viewer):\d*[/?][^#]*@|` +
			`[\w-]+:\d*[/?][^#=]*@(1?\d?\d|2[01]\d|22[0-3])(\.\d+){3}([:/?#]|$))`),
		"the password seems to contain / or ?; write them as %2F and %3F, or an @ in the path as %40",
	},
}

// findCommonMistake returns an error if target is one of commonMistakes.
func findCommonMistake(target string) error {
	for _, m := range commonMistakes {
		if m.pattern.MatchString(target) {
			return errors.New(m.message)
		}
	}
	return nil
}
