package api

import (
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// maxTargetLength limits a source's URL with its options, in bytes.
const maxTargetLength = 8 << 10

// SourceOptions are the options that follow the # in -source.
type SourceOptions struct {
	Always      bool     `json:"always"`
	Max         int      `json:"max,omitempty"`
	Program     int      `json:"program,omitempty"`
	Probe       string   `json:"probe,omitempty"`
	Interface   string   `json:"interface,omitempty"`
	CA          string   `json:"ca,omitempty"`
	Fingerprint string   `json:"fingerprint,omitempty"`
	Headers     []string `json:"headers,omitempty"` // each as "Name: value"
}

func (o *SourceOptions) texts() map[string]*string {
	return map[string]*string{"probe": &o.Probe, "interface": &o.Interface, "ca": &o.CA, "fingerprint": &o.Fingerprint}
}

func (o *SourceOptions) numbers() map[string]*int {
	return map[string]*int{"max": &o.Max, "program": &o.Program}
}

// A sourceInput is the request body that describes a source.
type sourceInput struct {
	URL      string  `json:"url"`
	Username *string `json:"username"` // these two replace the credentials in URL, and need no escaping
	Password *string `json:"password"`
	SourceOptions

	unnamed []string // options without a field, which a patch keeps
}

// parseTarget parses a valid URL with options.
func parseTarget(target string) (in sourceInput) {
	var options string
	in.URL, options, _ = strings.Cut(target, "#")
	texts, numbers := in.texts(), in.numbers()
	for option := range strings.SplitSeq(options, ",") {
		name, value, _ := strings.Cut(option, "=")
		value, _ = url.PathUnescape(value)
		switch name = strings.TrimSpace(name); {
		case name == "always":
			in.Always = true
		case name == "header":
			in.Headers = append(in.Headers, value)
		case texts[name] != nil:
			*texts[name] = value
		case numbers[name] != nil:
			*numbers[name], _ = strconv.Atoi(value)
		case name != "":
			in.unnamed = append(in.unnamed, option)
		}
	}
	return in
}

// target formats the source as a URL with options. It leaves their validation to the balancer.
func (in *sourceInput) target() (string, error) {
	target, inline, _ := strings.Cut(strings.TrimSpace(in.URL), "#")
	if target == "" {
		return "", badRequest("url is required, such as rtsp://10.0.0.9/stream1")
	}
	if in.Username != nil || in.Password != nil {
		u, err := url.Parse(target)
		if err != nil || u.Host == "" {
			return "", badRequest("username and password need a valid url with a host")
		}
		u.User = in.credentials(u.User)
		target = u.String()
	}
	options := in.options()
	for option := range strings.SplitSeq(inline, ",") {
		if option != "" && !slices.Contains(options, option) {
			options = append(options, option)
		}
	}
	if len(options) > 0 {
		target += "#" + strings.Join(options, ",")
	}
	if len(target) > maxTargetLength || strings.ContainsFunc(target, unicode.IsControl) {
		return "", badRequest("a source has at most %d bytes, and no control characters", maxTargetLength)
	}
	return target, nil
}

// credentials returns those of the URL, overridden by the fields that are set.
func (in *sourceInput) credentials(old *url.Userinfo) *url.Userinfo {
	name := old.Username()
	password, _ := old.Password()
	if in.Username != nil {
		name = *in.Username
	}
	if in.Password != nil {
		password = *in.Password
	}
	if name == "" && password == "" {
		return nil
	}
	return url.UserPassword(name, password)
}

func (in *sourceInput) options() (all []string) {
	add := func(name, value string) {
		all = append(all, name+"="+strings.ReplaceAll(url.PathEscape(value), "@", "%40"))
	}
	if in.Always {
		all = append(all, "always")
	}
	texts, numbers := in.texts(), in.numbers()
	for _, name := range slices.Sorted(maps.Keys(texts)) {
		if value := *texts[name]; value != "" {
			add(name, value)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(numbers)) {
		if value := *numbers[name]; value != 0 {
			add(name, strconv.Itoa(value))
		}
	}
	for _, h := range in.Headers {
		add("header", h)
	}
	return append(all, in.unnamed...)
}
