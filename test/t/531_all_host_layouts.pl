# Test init, join, a failover and uninstall in the layouts that 530_host_layouts.pl omits, and the move from a primary
# that stays outside the cluster.

use QuorumSites;
use QuorumTest;
use QuorumLayouts;

QuorumLayouts::test_layout($_)
  for 'outside primary', 'options', 'environment', 'debian over initdb', 'directory', 'data directory';

done_testing();
