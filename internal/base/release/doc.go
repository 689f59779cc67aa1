// MERGED Package buildinfo reports the version and commit of the running executable.

package release
