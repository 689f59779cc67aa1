package drivers

import (
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"

	"github.com/wpd-io/wpd/blobstore"
)

// CheckURL returns the error of [Open] for a URL whose form is wrong. It touches no store and
// no credentials, and leaves the parameters of a cloud to Open. Errors wrap [ErrURL].
func CheckURL(rawURL string) error {
	_, _, _, err := parseURL(rawURL)
	return err
}

// parseURL returns a bucket's URL without its prefix, the prefix, and the URL as it may be shown.
func parseURL(rawURL string) (u *url.URL, prefix, shown string, err error) {
	// No error here repeats the URL: it may hold secrets in places that show does not hide.
	if strings.Contains(rawURL, "#") {
		return nil, "", "", fmt.Errorf(`open bucket: %w: all after "#" would be ignored: write it as %%23`, ErrURL)
	}
	if u, err = url.Parse(rawURL); err != nil {
		if e, ok := errors.AsType[*url.Error](err); ok {
			err = e.Err
		}
		if _, ok := errors.AsType[url.EscapeError](err); ok {
			err = fmt.Errorf(`%w: write "%%" as %%25`, err)
		}
		return nil, "", "", fmt.Errorf("open bucket: %w: %w", ErrURL, err)
	}
	if u.Scheme == "s3" && strings.Contains(u.Query().Get("region"), "?") { // the SDK would refuse every request
		return nil, "", "", fmt.Errorf("open bucket: %w: %s", ErrURL, secondQuestionMark("region"))
	}
	shown = blobstore.RedactURL(u)
	if prefix, err = takePrefix(u); err == nil {
		err = checkForm(u)
	}
	if err != nil {
		return nil, "", "", fmt.Errorf("open bucket %s: %w: %w", shown, ErrURL, withQueryAdvice(err, rawURL))
	}
	return u, prefix, shown, nil
}

func secondQuestionMark(parameter string) string {
	return fmt.Sprintf(`a second "?" makes what follows a part of the parameter %q: put "&" between parameters`, parameter)
}

// queryAdvice returns advice if a parameter's value has a plain "?", and otherwise "". Such a URL may work, so it is not refused.
func queryAdvice(rawURL string) string {
	_, query, _ := strings.Cut(rawURL, "?")
	for parameter := range strings.SplitSeq(query, "&") {
		if name, value, _ := strings.Cut(parameter, "="); strings.Contains(value, "?") {
			return secondQuestionMark(name) + `, and write a "?" in a value as %3F`
		}
	}
	return ""
}

func withQueryAdvice(err error, rawURL string) error {
	if advice := queryAdvice(rawURL); advice != "" {
		return fmt.Errorf("%w; %s", err, advice)
	}
	return err
}

// checkForm checks a URL whose prefix was taken out.
func checkForm(u *url.URL) error {
	switch u.Scheme {
	case "file":
		switch {
		case u.Host != "" && u.Host != "localhost":
			return fmt.Errorf("file:// takes an absolute path: file:///%s%s has three slashes", u.Host, u.Path)
		case u.Opaque != "" || u.User != nil || !filepath.IsAbs(filepath.FromSlash(u.Path)):
			return errors.New("file:// takes an absolute path, like file:///var/lib/wpd")
		case u.RawQuery != "" || u.ForceQuery:
			return fmt.Errorf(`file:// takes no parameter but prefix, not %q; write a "?" in the path as %%3F`, u.RawQuery)
		}
	case "mem":
		if u.Host != "" || u.Path != "" || u.RawQuery != "" {
			return errors.New("mem:// takes no name and no parameter but prefix: each is a bucket of its own")
		}
	case "s3", "gs", "azblob":
		if u.Host == "" {
			return fmt.Errorf("no bucket name after %s://", u.Scheme)
		}
		if path := strings.Trim(u.Path, "/"); path != "" {
			return fmt.Errorf("a path %q after the bucket's name: use ?prefix=%s/", u.Path, path)
		}
		return checkLinked(u.Scheme)
	case "":
		return errors.New("no scheme: want file:///path, s3://, gs://, azblob:// or mem://")
	default:
		return checkRegistered(u.Scheme)
	}
	return nil
}

// isDirectoryBucket reports whether a URL names a directory bucket of S3, or an access point of one. AWS reserves
// these suffixes, and its SDK goes by them too.
func isDirectoryBucket(u *url.URL) bool {
	return u.Scheme == "s3" && (strings.HasSuffix(u.Host, "--x-s3") || strings.HasSuffix(u.Host, "--xa-s3"))
}

// checkParams refuses a parameter that is not in the space-separated list known.
func checkParams(q url.Values, known string) error {
	for name := range q {
		if !strings.Contains(" "+known+" ", " "+name+" ") {
			return fmt.Errorf("%w: unknown parameter %q: want one of %s, or prefix", ErrURL, name, known)
		}
	}
	return nil
}
