# The analyzer asks for the functions of C11 Annex K, which glibc does not have.
Checks: 'bugprone-*,-bugprone-easily-swappable-parameters,-clang-analyzer-security.insecureAPI.DeprecatedOrUnsafeBufferHandling'
WarningsAsErrors: '*'
