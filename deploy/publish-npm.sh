#!/usr/bin/env bash
# Publishes a release's npm packages. Usage: publish-npm.sh DIRECTORY
#
# The script skips files that are already published, so you can run it again after a failure. It's
# separate from the Publish workflow because npm only lets a person create a new package.
set -euo pipefail
cd "${1:?usage: publish-npm.sh DIRECTORY}"

# The binaries go first. If someone else owns one of their names, we have to stop before publishing
# a package that depends on it.
for file in quorate-server-linux-*.tgz quorate-server-[0-9]*.tgz quorate-client-*.tgz; do
    package=$(tar -xzOf "$file" package/package.json |
        node --print 'const { name, version } = JSON.parse(fs.readFileSync(0)); name + "@" + version')
    published=$(npm view "$package" dist.integrity 2>/dev/null || true)
    if [ "$published" = "sha512-$(openssl dgst -sha512 -binary "$file" | openssl base64 -A)" ]; then
        echo "$package is already published"
    else
        npm publish "./$file"
    fi
done
