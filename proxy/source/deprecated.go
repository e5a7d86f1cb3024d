package source

import "weir/proxy/pathrule"

// Option formats name=value as an option of a target.
//
// Deprecated: Use [Config.Target].
func Option(name, value string) string { return name + "=" + pathrule.Escape(value) }

// Escape percent-encodes text for the value of an option, or for the password in a URL.
//
// Deprecated: Use [Config.Target].
func Escape(text string) string { return pathrule.Escape(text) }

// SplitEntries splits a list of PATH=VALUE entries that are separated by white space.
//
// Deprecated: The flags split their values themselves.
func SplitEntries(list string) []string { return pathrule.SplitEntries(list) }

// CheckTrackOption validates a value of the option lang, audio or captions.
//
// Deprecated: The balancer validates targets.
func CheckTrackOption(name, value string) error {
	switch name {
	case "audio":
		return checkAudio(value)
	case "captions":
		return checkCaptions(value)
	}
	return checkLanguage(value)
}
