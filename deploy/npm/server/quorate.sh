#!/bin/sh
# The `quorate` command. It's a shell script so that it can replace itself with the binary. A
# Node.js parent would have to forward signals, and a program under `quorate lock` would get Ctrl-C
# twice.
binary=$(node -e '
const script = fs.realpathSync(process.argv[1]);
try {
  console.log(require(path.dirname(script)).binaryPath());
} catch (error) {
  console.error(error.message);
  process.exitCode = 1;
}' "$0") || exit
exec "$binary" "$@"
