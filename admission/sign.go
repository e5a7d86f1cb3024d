package admission

import "weir/admission/credentials"

// A Claim describes what a signed URL grants.
type Claim = credentials.Claim

// Sign returns the token for a signed URL. See [credentials.Sign].
func Sign(keys []byte, kid string, c Claim) (token string, err error) {
	return credentials.Sign(keys, kid, c)
}
