# Test init, join, a failover and uninstall on hosts whose configuration is outside the data directory.
# 531_all_host_layouts.pl has the other layouts.

use QuorumSites;
use QuorumTest;
use QuorumLayouts;

QuorumLayouts::test_layout($_) for 'debian', 'directory';

done_testing();
