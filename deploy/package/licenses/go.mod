module github.com/wpd-io/wpd/deploy/package/licenses

go 1.27.0

require github.com/google/licensecheck v0.3.1
