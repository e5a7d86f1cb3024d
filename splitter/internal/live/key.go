package live

import (
	"net/url"
	"slices"
	"strconv"
	"strings"

	"weir/proxy"
)

// A StreamKey identifies a live stream. NVRs serve many streams at one path, and distinguish them by the query.
type StreamKey struct {
	Path  string
	Query string // without credentials and ignored parameters; see also Connect
}

// languageParameter selects a track within a stream; see Language.
var languageParameter = proxy.QueryFilter{"lang"}

// Language returns the audio that a query asks for, as an argument of media.SelectLanguage, or "".
func Language(query string) string {
	values, _ := url.ParseQuery(query) // it returns the valid parameters
	return values.Get(languageParameter[0])
}

// An AudioChoice is a query parameter that overrides whether audio is converted. Other values of "audio" belong to the
// stream, since cameras have a parameter of that name.
type AudioChoice string

// The choices.
const (
	AudioAAC      AudioChoice = "audio=aac"
	AudioOriginal AudioChoice = "audio=original"
)

func isAudioChoice(param string) bool {
	return param == string(AudioAAC) || param == string(AudioOriginal)
}

// AudioCodec returns the choice in a query, or "".
func AudioCodec(query string) AudioChoice {
	for param := range strings.SplitSeq(query, "&") {
		if isAudioChoice(param) {
			return AudioChoice(param)
		}
	}
	return ""
}

// KeyOf returns the key of a request for path. Credentials, the audio and RegistryConfig.IgnoreQuery are removed
// from the query, and for a time-shifted path also PastQuery. A configured source keeps only the Height, because its
// URL already says what to pull, and so do a published stream, a ladder and a linear channel.
func (r *Registry) KeyOf(path, query string, credentials *proxy.ConsumedCredentials) StreamKey {
	if query == "" {
		return StreamKey{Path: path}
	}
	if r.ignoresQuery(path) {
		if height := Height(query); height > 0 {
			return StreamKey{path, "height=" + strconv.Itoa(height)}
		}
		return StreamKey{Path: path}
	}
	return StreamKey{path, r.cfg.IgnoreQuery.Strip(r.withoutOwnParameters(path, credentials.Strip(query)))}
}

// edgeParameters are those that only other edges may name.
var edgeParameters = slices.Concat(connectParameters, markers, proxy.QueryFilter{"weir-input", "weir-response"})

// withoutOwnParameters removes the parameters that are meant for Weir.
func (r *Registry) withoutOwnParameters(path, query string) string {
	query = languageParameter.Strip(edgeParameters.Strip(query))
	if AudioCodec(query) != "" {
		query = strings.Join(slices.DeleteFunc(strings.Split(query, "&"), isAudioChoice), "&")
	}
	if r.TimeshiftWindow(path) > 0 {
		query = r.cfg.PastQuery.Strip(query)
	}
	return query
}

// ignoresQuery reports whether the stream at path does not come from an -origin.
func (r *Registry) ignoresQuery(path string) bool {
	isConfigured := r.IsLadder(path) || r.IsSource(path) || slices.Contains(r.cfg.LinearChannels, path)
	return isConfigured || r.cfg.Publishing.IgnoresQuery(path)
}

// These begin the ID of a key with a Connect or a marker. A viewer's path and query cannot form such an ID.
const connectPrefix, credentialPrefix = "connect:", "credential:"

// ID returns the key as one string, which is the same on every edge.
func (k StreamKey) ID() string {
	if k.HasCredential() {
		return credentialPrefix + k.Path + "?" + k.Query
	}
	if k.HasConnect() {
		return connectPrefix + k.Path + "?" + k.Query
	}
	return k.Path + "?" + k.Query
}

// publicParameters are the query parameters that are known to be no credentials. Only their values appear in logs and
// the status, since some cameras take a password in the query.
var publicParameters = proxy.QueryFilter{
	"channel", "channelid", "ch", "cam", "camera", "subtype", "stream", "streamtype", "profile", "track", "unicast",
	"proto", "starttime", "endtime", "height", "vhost", "weir-input", hostParameter, nameParameter, guardedMarker,
}

// RedactedQuery returns the query for logs and the status, without values that may be secret.
func (k StreamKey) RedactedQuery() string {
	query := k.Query
	if k.IsResponse() {
		query = joinQueries(k.OriginQuery(), k.marker())
	}
	if query == "" {
		return ""
	}
	params := strings.Split(query, "&")
	for i, p := range params {
		switch name, _, hasValue := strings.Cut(p, "="); {
		case slices.Contains(publicParameters, strings.ToLower(name)):
		case hasValue:
			params[i] = name[:min(len(name), 20)] + "=…"
		default:
			params[i] = "…"
		}
	}
	return strings.Join(params, "&")
}

// EndKey returns the key under which an edge announces that the stream is over.
func (k StreamKey) EndKey() string { return "ended:" + k.ID() }
